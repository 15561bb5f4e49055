import assert from 'node:assert/strict';
import { must } from '../../../src/base/assert.ts';
import { errorText } from '../../../src/base/errors.ts';
import type { History } from '../../../src/features/history/api.ts';
import { findDevicePartition } from '../../../src/features/history/embedded/partitions.ts';
import { NodeHistories } from '../../../src/features/history/node-histories.ts';
import { neverCancelled } from '../../testing/scenarios/history/sim-history.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';
import { NaiveStore } from './naive-store.ts';
import { collect } from './store-contract.ts';

/** Sends each kind of request for a device that has two readings, and resolves with the numbers of readings. */
async function useHistory(history: History, device: string, timeMs: number): Promise<readonly unknown[]> {
  await history.write([1, 2].map((n) => ({ device, timeMs: timeMs - n, properties: { n } })));
  const { series } = await history.query({ devices: [device], aggregates: ['count'] });
  let streamed = 0;
  for await (const point of history.read({ devices: [device] })) streamed += Number(point.device === device);
  const removed = await history.removeRange({ device, time: timeMs - 1 });
  // All targets are in one partition, because concurrent moves in opposite directions are refused.
  let target = `${device}-new`;
  while (findDevicePartition(undefined, target, 2) !== 0) target += target.length;
  const moved = await history.move({ device, target });
  await history.remove(target);
  return [series[0]?.values.count?.[0], streamed, removed.readings, moved.readings];
}

async function startCluster(names: readonly string[], partitions: number) {
  const cluster = new SimCluster(1, names);
  const options = names.length === 1 ? { data: '/data', registry: true } : withReplication(names);
  await cluster.settle(Promise.all(names.map((name) => cluster.start(name, options))));
  const { resources } = cluster.node('a');
  const apply = (keep: string): Promise<unknown> =>
    resources.apply([{ file: 'f', text: `{ kind: history, name: plant, keep: ${keep}, partitions: ${partitions} }` }]);
  await cluster.settle(apply('30d'));
  await cluster.pass(15_000);
  return { cluster, apply };
}

describe('requests to a history whose document changes @slow', () => {
  for (const [names, partitions] of [
    [['a'], 1],
    [['a'], 2],
    [['a', 'b', 'c'], 1],
  ] as const) {
    it(`succeed promptly, on ${names.length} nodes with ${partitions} partitions`, async () => {
      const { cluster, apply } = await startCluster(names, partitions);
      const results: Promise<unknown>[] = [];
      for (let step = 0; step < 24; step += 1) {
        if (step % 8 === 2) results.push(apply(`${step}d`).then(() => [2, 2, 1, 1]));
        const { history } = cluster.node(names[step % names.length] ?? 'a');
        results.push(useHistory(history, `boiler/b${step}`, cluster.simulator.wallMs()).catch(errorText));
        await cluster.pass(10);
      }
      assert.deepEqual(
        await cluster.settle(Promise.all(results), 10_000),
        results.map(() => [2, 2, 1, 1]),
      );
    });
  }
});

describe('a write that fails because its store stops, as that of a database does', () => {
  const settings = { keepMs: 1e9, keepSummariesMs: 1e9, inboxBytesMax: 1e9 };
  const definition = { name: 'plant', tenant: undefined, products: undefined, settings, document: undefined };
  const point = { device: 'boiler/b1', timeMs: 1, properties: { n: 1 } };

  async function interruptWrite(reason: 'replaced' | 'removed') {
    const cluster = new SimCluster(1, []);
    const [oldStore, newStore] = [new NaiveStore(), new NaiveStore()];
    const histories = new NodeHistories({
      clock: cluster.simulator,
      runStore: async () => ({ store: newStore, stop: async () => undefined }),
      onPresence: () => undefined,
    });
    let close = (): void => assert.fail('the write has not begun');
    oldStore.write = () => new Promise((_resolve, reject) => (close = () => reject(new Error('closed'))));
    const running = await histories.run(definition, {
      documentExists: () => reason === 'replaced',
      runStore: async () => ({ store: oldStore, stop: async () => close() }),
    });
    const written = must(histories.find('boiler'), 'a history').open().write([point], neverCancelled).catch(errorText);
    await cluster.pass(1);
    await running.stop(reason);
    return { cluster, histories, newStore, written };
  }

  it('is repeated on the next store, even if that takes seconds to start', async () => {
    const { cluster, histories, newStore, written } = await interruptWrite('replaced');
    await cluster.pass(5000);
    await histories.run(definition);
    assert.equal(await cluster.settle(written, 100), undefined);
    const selection = { devices: [point.device], fromMs: 0, toMs: 2, properties: undefined };
    assert.deepEqual(await collect(newStore.readPoints(selection)), [point]);
  });

  it('fails if no store starts', async () => {
    const { cluster, written } = await interruptWrite('replaced');
    assert.match(String(await cluster.settle(written, 16_000)), /history plant does not run yet/);
  });

  it('fails immediately if the history was deleted', async () => {
    const { cluster, written } = await interruptWrite('removed');
    assert.match(String(await cluster.settle(written, 100)), /history plant was deleted/);
  });
});
