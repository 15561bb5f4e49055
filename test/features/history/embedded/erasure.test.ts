import assert from 'node:assert/strict';
import type { HistoryPoint } from '../../../../src/features/history/api.ts';
import { dayMs } from '../../../../src/features/history/embedded/machine/manifest.ts';
import { neverCancelled, runSimHistory } from '../../../testing/scenarios/history/sim-history.ts';
import type { SimDisk } from '../../../../src/testing/sim-disk.ts';
import { TenantSite } from '../../../cluster/access/tenant-site.ts';
import { collect } from '../store-contract.ts';
import { allTimes, LoneHistory } from './lone-history.ts';

const hourMs = 3_600_000;
const [gone, kept] = ['watch/private', 'boiler/b1'];

/** Three days of two devices. Blocks store texts as they are, so a search in the files finds them. */
function createPoints(nowMs: number): readonly HistoryPoint[] {
  return [gone, kept].flatMap((device) =>
    [2, 1, 0].map((age) => ({ device, timeMs: nowMs - age * dayMs, properties: { place: `${device} home` } })),
  );
}

/** The files with the name of the removed device, which is also in each of its values. */
function findTraces(disk: SimDisk): readonly string[] {
  return [...disk.backUp()].flatMap(([path, bytes]) => (bytes && Buffer.from(bytes).includes('private') ? path : []));
}

describe('the erasure of a removed device', () => {
  it('leaves no trace in any file after 27 hours, even across a kill, and keeps other devices @slow', async () => {
    const history = await new LoneHistory().start();
    const { cluster, todayMs } = history;
    const points = createPoints(todayMs);
    await history.write(...points);
    for (const device of [gone, kept]) history.node.bus.publish(`/device/${device}/message/event/door`, { data: 1 });
    await cluster.pass(200);
    await history.compact();
    await cluster.settle(history.store.remove(gone));
    await cluster.pass(hourMs + 10_000);
    for (const part of ['inbox', 'commits', 'young', 'days', 'hours']) {
      assert.match(findTraces(cluster.disk('a')).join(), new RegExp(part));
    }
    await history.restart();
    history.setDay(1 + 1.1 / 24);
    await cluster.pass(1.5 * hourMs);
    assert.deepEqual(findTraces(cluster.disk('a')), []);
    assert.ok(cluster.disk('a').names.usedBytes < 1_000_000, 'the fillers are gone too');
    await history.restart();
    assert.deepEqual(await history.points([kept, gone]), points.slice(3));
    assert.equal((await history.summaries([kept]))[0]?.summaries[0]?.count, 3);
    assert.deepEqual([await history.devices(), (await history.entries(undefined)).length], [[kept], 1]);
    assert.equal(history.counts.of('failures_total'), 0);
  }).timeout(120_000);

  it('reaches all replicas, including one that was offline @slow', async () => {
    const nodes = ['a', 'b', 'c'];
    const site = await TenantSite.start({ copies: 3 }, nodes.slice(1));
    const { plant } = site;
    assert.equal((await site.apply('root', '{ kind: history, name: all }')).status, 200);
    await plant.pass(8000);
    const { history } = site.node;
    await site.loading(history.write(createPoints(plant.simulator.wallMs())));
    await plant.settle(history.compact());
    for (const node of nodes) assert.notDeepEqual(findTraces(plant.disk(node)), []);
    const away = 'c';
    await plant.settle(plant.stop(away));
    await plant.settle(history.remove(gone));
    await plant.settle(history.compact(), 120_000);
    await plant.pass(10_000);
    for (const node of plant.running) assert.deepEqual(findTraces(plant.disk(node)), [], node);
    await plant.add(away, { data: 'data', copies: 3 });
    await plant.pass(60_000);
    assert.deepEqual(findTraces(plant.disk(away)), []);
  }).timeout(120_000);

  for (const [side, other] of [
    ['edge', 'hub'],
    ['hub', 'edge'],
  ] as const) {
    it(`at the ${side} leaves the history of the ${other} unchanged, until it is removed there too @slow`, async () => {
      const key = 'the secret key of the hall';
      const hub = await new LoneHistory().start({ accounts: { hall: { key } } });
      const { cluster } = hub;
      const edge = await cluster.settle(
        cluster.start('hall', { data: '/data', seeds: [], edge: { hub: ['a:7700'], key } }),
      );
      const sides = {
        hub: { store: hub.store, disk: cluster.disk('a') },
        edge: { store: (await cluster.settle(runSimHistory(edge))).store, disk: cluster.disk('hall') },
      };
      const erase = async ({ store, disk }: typeof sides.hub): Promise<void> => {
        await cluster.settle(store.remove(gone));
        await cluster.settle(store.compact(neverCancelled), 120_000);
        await cluster.pass(10_000);
        assert.deepEqual(findTraces(disk), []);
      };
      const points = createPoints(hub.todayMs);
      await cluster.settle(sides.edge.store.write(points, neverCancelled));
      await cluster.pass(10_000);
      await erase(sides[side]);
      const selection = { devices: [gone], ...allTimes, properties: undefined };
      const left = await cluster.settle(collect(sides[other].store.readPoints(selection, neverCancelled)));
      assert.deepEqual(left, points.slice(0, 3));
      await erase(sides[other]);
    }).timeout(120_000);
  }
});
