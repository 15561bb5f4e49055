import assert from 'node:assert/strict';
import { silentLogger } from '../../../src/base/logger.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';

let sim: SimCluster;
let warnings: string[];

const logger = {
  ...silentLogger,
  warn: (text: string) => {
    if (text.startsWith('shared data')) warnings.push(text);
  },
};
const start = (name: string, options: NodeOptions = {}): Promise<unknown> =>
  sim.settle(sim.start(name, { logger, ...options }));
const stop = (...names: string[]): Promise<unknown> => sim.settle(Promise.all(names.map((name) => sim.stop(name))));
const read = (name: string): Promise<unknown> => sim.settle(sim.node(name).shared.map('sessions').get('token'));

async function startUsers(names: readonly string[], options: NodeOptions = {}): Promise<void> {
  sim = new SimCluster(1, ['a', 'b', 'c']);
  warnings = [];
  for (const name of names) {
    await start(name, options);
    await sim.settle(sim.node(name).shared.map('sessions').set('token', 'kept'));
  }
}

describe('shared data at a graceful shutdown', () => {
  it('survives a rolling deploy to nodes that have not used it', async () => {
    await startUsers(['a', 'b']);
    await start('c');
    await stop('a');
    await start('d');
    await stop('b');
    await stop('c');
    assert.deepEqual([await read('d'), warnings], ['kept', []]);
  });

  for (const gapMs of [0, 1, 3, 8, 50, 200]) {
    it(`survives if all its nodes stop ${gapMs} ms apart @slow`, async () => {
      await startUsers(['a', 'b', 'c']);
      await start('d');
      const stops: Promise<void>[] = [];
      for (const name of ['a', 'b', 'c']) {
        stops.push(sim.stop(name));
        if (gapMs > 0) await sim.pass(gapMs);
      }
      await sim.settle(Promise.all(stops));
      assert.deepEqual([await read('d'), warnings], ['kept', []]);
    });
  }

  it('is served again after a restart of a successor with a data directory', async () => {
    await startUsers(['a']);
    await start('b', { data: '/data' });
    await stop('a');
    await stop('b');
    await start('b', { data: '/data' });
    await sim.pass(15_000);
    await start('c');
    assert.deepEqual([await read('c'), warnings], ['kept', []]);
  });

  it('is reported as lost if no node stays', async () => {
    await startUsers(['a', 'b']);
    await start('c');
    const startMs = sim.simulator.now();
    await stop('a', 'b', 'c');
    assert.match(warnings.join(), /is lost with this shutdown/);
    assert.ok(sim.simulator.now() - startMs < 4000);
  });

  it('is not reported if it is empty', async () => {
    await startUsers(['a']);
    await sim.settle(sim.node('a').shared.map('sessions').clear());
    await stop('a');
    assert.deepEqual(warnings, []);
  });

  it('makes calls fail while its only data node is down, instead of starting empty', async () => {
    await startUsers(['a'], { data: '/data' });
    await start('b');
    await stop('a');
    await assert.rejects(read('b'), { code: 'unavailable' });
    await start('a', { data: '/data' });
    await sim.pass(5000);
    assert.deepEqual([await read('b'), warnings], ['kept', []]);
  });

  it('continues on data nodes that have never used it', async () => {
    sim = new SimCluster(1, ['a', 'b', 'c']);
    await sim.startAll(withReplication(['a', 'b', 'c']));
    assert.equal(await sim.settle(sim.node('a').shared.counter('invoice').add(42)), 42);
    await stop('a');
    assert.equal(await sim.settle(sim.node('b').shared.counter('invoice').add()), 43);
  });
});

describe('shared data without data directories', () => {
  it('survives the crash of the only node that has used it', async () => {
    await startUsers(['a']);
    await start('b');
    await sim.pass(3000);
    sim.kill('a', 'reset');
    await sim.pass(10_000);
    assert.equal(await read('b'), 'kept');
  });
});
