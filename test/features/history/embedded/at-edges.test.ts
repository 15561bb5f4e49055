import assert from 'node:assert/strict';
import { neverCancelled, runSimHistory } from '../../../testing/scenarios/history/sim-history.ts';
import { collect } from '../store-contract.ts';
import { allTimes, LoneHistory } from './lone-history.ts';

describe('an embedded history at an edge', () => {
  it('sends written readings to the hub unchanged, below its prefix @slow', async () => {
    const key = 'the secret key of the hall';
    const hub = await new LoneHistory().start({ accounts: { hall: { key, prefix: '/hall1' } } });
    const { cluster, todayMs } = hub;
    cluster.network.faults.isolate('hall');
    const options = { data: '/data', seeds: [], edge: { hub: ['a:7700'], key } };
    const { store } = await cluster.settle(runSimHistory(await cluster.settle(cluster.start('hall', options))));
    const properties = { 'motor.rpm': 1, meter: 2n ** 60n, serial: '123456789012345678', on: true };
    const pointsOf = (device: string, count: number) =>
      Array.from({ length: count }, (_, step) => ({ device, timeMs: todayMs - 5000 + step, properties }));
    const points = [...pointsOf('pump/1', 2000), ...pointsOf('pump/a/b*', 2)];
    await cluster.settle(store.write(points.toReversed(), neverCancelled));
    await cluster.settle(store.compact(neverCancelled));
    const selection = { devices: ['pump/1', 'pump/a/b*'], ...allTimes, properties: undefined };
    assert.deepEqual(await cluster.settle(collect(store.readPoints(selection, neverCancelled))), points);
    cluster.network.faults.heal();
    await cluster.pass(200_000);
    assert.deepEqual(await hub.points(['pump/hall1/1', 'pump/hall1/a/b*']), [
      ...pointsOf('pump/hall1/1', 2000),
      ...pointsOf('pump/hall1/a/b*', 2),
    ]);
  });

  it('makes its hub note when it was not recording @slow', async () => {
    const key = 'the secret key of the hall';
    const hub = await new LoneHistory().start({ accounts: { hall: { key } } });
    const { cluster } = hub;
    const options = { data: '/data', seeds: [], edge: { hub: ['a:7700'], key } };
    for (let life = 0; life < 2; life += 1) {
      await cluster.settle(runSimHistory(await cluster.settle(cluster.start('hall', options))));
      await cluster.pass(30_000);
      await cluster.settle(cluster.stop('hall'));
      await cluster.pass(10_000);
    }
    assert.match((await hub.notes()).join(), /the history did not record: .* but no acknowledged report/);
  });
});
