import assert from 'node:assert/strict';
import type { EventStream } from '../../../src/state/streams/api.js';
import { SimCluster } from '../../../src/testing/sim-cluster.js';
import { absences, echoOf } from '../../node/outages.js';

const key = 'the key of the edge';
const hubs = ['a', 'b', 'c'];
const addresses = hubs.map((name) => `${name}:7700`);

/** A hub of three nodes with copies, and an edge that is connected with `a`. */
async function start(hub = addresses): Promise<{ readonly cluster: SimCluster; readonly readings: EventStream }> {
  const cluster = new SimCluster(1, [...hubs, 'edge', 'x', 'y']);
  const accounts = { edge: { key, subscribe: ['/news'], call: ['echo-a'] } };
  const options = { data: 'data', copies: 3, registry: { voters: addresses }, accounts } as const;
  await cluster.settle(Promise.all(hubs.map((name) => cluster.start(name, options))));
  await cluster.settle(cluster.node('a').streams.define('all', { sources: [{ edge: '*', stream: 'readings' }] }));
  const edge = await cluster.settle(
    cluster.start('edge', { data: 'data', label: 'edge', seeds: [], edge: { hub, key } }),
  );
  const readings = await cluster.settle(edge.streams.define('readings'));
  await cluster.pass(3000);
  return { cluster, readings };
}

describe('an edge with several addresses of its hub', () => {
  it('moves on within 10 s when its node of the hub is cut off from the others @slow', async () => {
    const { cluster, readings } = await start();
    cluster.network.faults.partition(['a'], ['b', 'c']);
    await cluster.settle(readings.append(1));
    await cluster.pass(10_000);
    const { upstream } = await cluster.settle(readings.info());
    assert.equal(upstream?.[0]?.waiting, 0);
  });

  for (const absence of ['pause', 'cut'] as const) {
    it(`sends again within 10 s each time that its node of the hub falls silent (${absence}) @slow`, async () => {
      const { cluster, readings } = await start();
      for (const name of ['a', 'b', 'a']) {
        absences[absence](cluster, name, 12_000);
        await cluster.settle(readings.append(name));
        await cluster.pass(10_000);
        const { upstream } = await cluster.settle(readings.info());
        assert.equal(upstream?.[0]?.waiting, 0, `while ${name} is silent`);
        cluster.network.faults.heal();
        await cluster.pass(12_000);
      }
    });
  }

  it('moves within 10 s although further addresses are silent too @slow', async () => {
    const { cluster, readings } = await start(['a:7700', 'x:7700', 'y:7700', 'b:7700']);
    for (const name of ['a', 'x', 'y']) cluster.network.faults.cut('edge', name);
    cluster.network.faults.isolate('a');
    await cluster.settle(readings.append(1));
    await cluster.pass(10_000);
    const { upstream } = await cluster.settle(readings.info());
    assert.equal(upstream?.[0]?.waiting, 0);
  });

  it('gets live events from another node if its silent one took the majority along @slow', async () => {
    const { cluster } = await start();
    const seen: unknown[] = [];
    cluster.node('edge').bus.subscribe('/news', ({ value }) => seen.push(value));
    for (const name of ['a', 'c']) cluster.network.faults.isolate(name);
    await cluster.pass(20_000);
    cluster.node('b').bus.publish('/news', 'late');
    await cluster.pass(1000);
    assert.deepEqual(seen, ['late']);
  });

  it('keeps its calls while only its own way is held up, also with two addresses of one node @slow', async () => {
    const { cluster } = await start([...addresses, 'a:07700']);
    cluster.node('a').rpc.register(echoOf('a'), { say: (text) => text });
    await cluster.pass(3000);
    const client = cluster.node('edge').rpc.client(echoOf('a'));
    assert.equal(await cluster.settle(client.say('first')), 'first');
    cluster.network.faults.cut('edge', 'a');
    const answer = client.say('second', { timeoutMs: 60_000 });
    await cluster.pass(8000);
    cluster.network.faults.heal();
    assert.equal(await cluster.settle(answer), 'second');
  });

  it('stays with its node while no node has the registry, so that live events go on @slow', async () => {
    const { cluster } = await start();
    const seen: unknown[] = [];
    cluster.node('edge').bus.subscribe('/news', ({ value }) => seen.push(value));
    await cluster.pass(1000);
    cluster.network.faults.partition(['a'], ['b'], ['c']);
    const sent = Array.from({ length: 100 }, (_, index) => index);
    for (const value of sent) {
      cluster.node('a').bus.publish('/news', value);
      await cluster.pass(200);
    }
    assert.deepEqual(seen, sent);
  });
});
