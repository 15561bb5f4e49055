import assert from 'node:assert/strict';
import { silentLogger } from '../../../src/base/logger.ts';
import { shared } from '../../../src/features/shared/feature.ts';
import { hostOf } from '../../../src/host/host-of.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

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
  it('survives a rolling deploy to nodes that have not used it, and moves there only when it must', async () => {
    await startUsers(['a', 'b']);
    await start('c');
    await stop('a');
    assert.equal(hostOf(sim.node('c')).find(shared), undefined);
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

  it('stays in a data directory, with a warning if other nodes keep running', async () => {
    await startUsers(['a'], { data: '/data' });
    await start('b');
    await stop('a');
    assert.match(warnings.join(), /stays in the data directory/);
    await start('a', { data: '/data' });
    assert.equal(await read('b'), 'kept');
  });
});
