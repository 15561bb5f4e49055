import assert from 'node:assert/strict';
import type { StreamEvent, Streams } from '../../../src/state/streams/api.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

const key = 'the key of the first edge';
const hubOptions = { data: 'data', accounts: { edge1: key } };
const edgeOptions = {
  data: 'data',
  label: 'edge',
  seeds: [],
  edge: { hub: ['hub:7700'], name: 'edge1', key },
};

async function readAll(streams: Streams, name: string): Promise<StreamEvent[]> {
  const stream = await streams.open(name);
  const events: StreamEvent[] = [];
  for await (const event of stream.read({ untilNow: true })) events.push(event);
  return events;
}

describe('an edge', () => {
  for (const retention of [{}, { untilAcknowledged: true }, { events: 5 }]) {
    it(`loses nothing while its hub is unreachable, with retention ${JSON.stringify(retention)}`, async () => {
      const cluster = new SimCluster(7, ['hub', 'edge']);
      const sources = [{ edge: '*', stream: 'readings' }];
      await cluster.settle(cluster.start('hub', hubOptions), 60_000);
      await cluster.settle(cluster.node('hub').streams.define('all', { sources }), 10_000);
      await cluster.settle(cluster.start('edge', edgeOptions), 60_000);
      const readings = await cluster.settle(cluster.node('edge').streams.define('readings', { retention }), 10_000);
      const append = async (from: number, count: number): Promise<void> => {
        const values = Array.from({ length: count }, (_, index) => from + index);
        await Promise.all(values.map((value) => readings.append(value)));
      };
      await cluster.settle(append(0, 10), 10_000);
      await cluster.pass(5000);
      assert.equal((await cluster.settle(readAll(cluster.node('hub').streams, 'all'), 10_000)).length, 10);

      cluster.kill('hub', 'silent');
      await cluster.settle(append(10, 1000), 20_000);
      await cluster.pass(60_000);
      const [away] = (await cluster.settle(readings.info(), 10_000)).upstream ?? [];
      assert.deepEqual([away?.waiting, away?.unknownSinceMs === undefined], [1000, false]);
      cluster.failPower('edge');
      await cluster.settle(cluster.start('edge', edgeOptions), 60_000);
      await cluster.settle(cluster.start('hub', hubOptions), 60_000);
      await cluster.pass(60_000);

      const events = await cluster.settle(readAll(cluster.node('hub').streams, 'all'), 10_000);
      assert.deepEqual(
        events.map(({ value }) => value),
        Array.from({ length: 1010 }, (_, value) => value),
      );
      assert.ok(events.every(({ edge }) => edge === 'edge1'));
      const again = await cluster.settle(cluster.node('edge').streams.open('readings'), 10_000);
      const [state] = (await cluster.settle(again.info(), 10_000)).upstream ?? [];
      assert.deepEqual([state?.waiting, state?.unknownSinceMs], [0, undefined]);
      for (const name of ['edge', 'hub']) await cluster.settle(cluster.stop(name), 60_000);
    });
  }

  it('is rejected with a wrong key, and can access only its own service', async () => {
    const cluster = new SimCluster(8, ['hub', 'edge']);
    await cluster.settle(cluster.start('hub', hubOptions), 60_000);
    await cluster.settle(
      cluster.node('hub').streams.define('all', { sources: [{ edge: 'other', stream: 'readings' }] }),
      9000,
    );
    const wrong = { ...edgeOptions, edge: { ...edgeOptions.edge, key: 'not the key of that edge' } };
    await cluster.settle(cluster.start('edge', wrong), 60_000);
    const readings = await cluster.settle(cluster.node('edge').streams.define('readings'), 10_000);
    await cluster.settle(readings.append(1), 10_000);
    await cluster.pass(20_000);
    assert.equal((await cluster.settle(readAll(cluster.node('hub').streams, 'all'), 10_000)).length, 0);
    for (const name of ['edge', 'hub']) await cluster.settle(cluster.stop(name), 60_000);
  });
});
