import assert from 'node:assert/strict';
import { findStoreSizes } from '../../../../src/features/history/embedded/store-sizes.ts';
import { neverCancelled, runSimHistory } from '../../../testing/scenarios/history/sim-history.ts';
import { LoneHistory } from './lone-history.ts';

/** Space for three devices with short names. */
const settings = { sizes: { ...findStoreSizes(), deviceListBytes: 400 } };
const refusal = { code: 'too-large', message: /history test cannot record further devices/ };

describe('the device list of an embedded history', () => {
  it('rejects new devices when it is full, even after a restart, and accepts known ones', async () => {
    const history = await new LoneHistory(settings).start();
    const write = (...ids: readonly number[]): Promise<void> =>
      history.write(...ids.map((id) => ({ device: `p/${id}`, timeMs: history.todayMs, properties: { t: 1 } })));
    await history.notes();
    await write(1, 2, 2);
    await assert.rejects(write(3, 4), refusal);
    await write(3);
    await history.compact();
    await history.restart();
    await history.notes();
    await assert.rejects(write(1, 4), refusal);
    await write(1, 3);
    await history.cluster.settle(history.store.remove('p/1'));
    await history.notes();
    await write(4);
    assert.deepEqual(await history.devices(), ['p/2', 'p/3', 'p/4']);
  });

  it('counts in-flight writes from any node, and forgets those that stored nothing', async () => {
    const history = await new LoneHistory(settings).start();
    const { cluster, todayMs } = history;
    const node = await cluster.settle(cluster.start('b'));
    await cluster.pass(2000);
    const { store } = await cluster.settle(runSimHistory(node, settings));
    await cluster.pass(1000);
    const write = (id: number, properties: Record<string, number>): Promise<void> =>
      store.write([{ device: `p/${id}`, timeMs: todayMs, properties }], neverCancelled);
    const results = await cluster.settle(Promise.allSettled([1, 2, 3, 4, 5].map((id) => write(id, {}))));
    assert.equal(results.filter(({ status }) => status === 'fulfilled').length, 3);
    await cluster.pass(11_000);
    await cluster.settle(write(6, { t: 1 }));
    assert.deepEqual(await history.devices(), ['p/6']);
  });
});
