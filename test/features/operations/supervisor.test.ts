import assert from 'node:assert/strict';
import { availableParallelism } from 'node:os';
import { ClusterError } from '../../../src/base/errors.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { toProcessOptions } from '../../../src/node/processes/process-options.ts';
import { countProcesses } from '../../../src/node/processes/supervise.ts';
import { Supervisor } from '../../../src/node/processes/supervisor.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

describe('the process supervisor', () => {
  const crash = new ClusterError('internal', 'crash');
  const effects: string[] = [];
  let clock: Simulator;
  let supervisor: Supervisor;
  const expect = (...expected: readonly string[]): void => assert.deepEqual(effects.splice(0), expected);
  const ready = (number: number): void => {
    supervisor.onAddress(number, `at-${number}`);
    supervisor.onReady(number);
  };

  beforeEach(() => {
    clock = new Simulator({ seed: 1 });
    supervisor = new Supervisor({
      clock,
      logger: silentLogger,
      count: 2,
      start: (number, seeds) => void effects.push(['start', number, ...seeds].join(' ')),
      send: (number, command) => void effects.push(`${command} ${number}`),
      onEnd: (error) => void effects.push(`end ${error?.code ?? 'ok'}`),
    });
    supervisor.start();
    expect('start 1');
    ready(1);
    expect('start 2 at-1');
  });

  it('gives up if a process fails at the first start', () => {
    supervisor.onExit(2, crash);
    expect('stop 1');
    supervisor.onExit(1, undefined);
    expect('end internal');
  });

  it('fails if another program stops a process at the first start', () => {
    supervisor.onExit(2, undefined);
    supervisor.onExit(1, undefined);
    expect('stop 1', 'end stopped');
  });

  it('restarts a crashed process with exponential backoff', async () => {
    ready(2);
    for (const pauseMs of [100, 200, 400]) {
      supervisor.onExit(1, crash);
      await clock.runAsync(pauseMs - 1);
      expect();
      await clock.runAsync(2);
      expect('start 1 at-2');
    }
  });

  it('replaces a process only while the others are ready', () => {
    supervisor.replaceAll();
    expect();
    ready(2);
    for (const number of [1, 2]) {
      expect(`drain ${number}`);
      supervisor.onExit(number, undefined);
      expect(`start ${number} at-${3 - number}`);
      ready(number);
    }
    expect();
  });

  it('keeps the old processes if the new code does not start', async () => {
    ready(2);
    supervisor.replaceAll();
    supervisor.onExit(1, undefined);
    supervisor.onExit(1, crash);
    await clock.runAsync(1000);
    ready(1);
    expect('drain 1', 'start 1 at-2', 'start 1 at-2');
  });

  it('keeps a process that refuses to drain', async () => {
    ready(2);
    supervisor.replaceAll();
    supervisor.onRefused(1, 'no copy');
    await clock.runAsync(1_000_000);
    expect('drain 1');
  });

  it('restarts a process that another program has stopped with SIGTERM', async () => {
    ready(2);
    supervisor.onExit(2, undefined);
    await clock.runAsync(101);
    expect('start 2 at-1');
  });

  it('does not restart a drained process, and kills one that does not stop', async () => {
    ready(2);
    supervisor.onExit(2, undefined, true);
    await clock.runAsync(60_000);
    supervisor.stop();
    await clock.runAsync(91_000);
    expect('stop 1', 'kill 1');
  });

  it('runs one process per core with auto', () => {
    assert.equal(countProcesses('auto'), Math.min(availableParallelism(), 64));
  });

  it('gives each process its own name, port and directory, and makes only the first one a voter', () => {
    const shared = { port: 7700, advertise: 'h:9000', data: 'd', registry: true, seeds: ['far:1'] };
    const rows = [1, 2].map((number) => {
      const { name, port, advertise, data, registry, seeds } = toProcessOptions(shared, {
        number,
        group: 'a',
        seeds: ['near:1'],
      });
      return [name, port, advertise, data, registry, seeds?.join(' ')];
    });
    assert.deepEqual(rows, [
      ['a', 7700, 'h:9000', 'd/1', true, 'near:1 far:1'],
      ['a.2', 7701, 'h:9001', 'd/2', {}, 'near:1 far:1'],
    ]);
  });
});
