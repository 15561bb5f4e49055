import assert from 'node:assert/strict';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';
import { EdgePair } from './edge-pair.ts';

const key = 'the key of every edge';
const rights = { publish: ['/device/**'], subscribe: ['/news'], answer: ['/device/*/command'] };
const collected = { sources: [{ edge: '*', stream: 'readings' }] };

async function startEdge(cluster: SimCluster, node: string, name: string, seeds: string[] = []): Promise<void> {
  await cluster.settle(
    cluster.start(node, { data: 'data', label: name, seeds, edge: { hub: ['hub:7700'], name, key } }),
  );
}

async function readHub(cluster: SimCluster): Promise<string[]> {
  const seen: string[] = [];
  const stream = await cluster.node('hub').streams.open('all');
  for await (const { edge, topic } of stream.read({ untilNow: true })) seen.push(`${edge} ${topic}`);
  return seen.toSorted();
}

describe('edges of one hub', () => {
  it('can be clusters: events and commands cross the link once, even after a node has failed', async () => {
    const cluster = new SimCluster(1, ['hub']);
    const hub = await cluster.settle(cluster.start('hub', { data: 'data', accounts: { hall: { key, ...rights } } }));
    for (const node of ['e1', 'e2']) await startEdge(cluster, node, 'hall', ['e1:7700']);
    const { bus } = await cluster.settle(cluster.start('e3', { label: 'hall', seeds: ['e1:7700'] }));
    await cluster.settle(hub.streams.define('all', collected));
    const readings = await cluster.settle(cluster.node('e2').streams.define('readings', { topics: ['/device/**'] }));
    const seen: unknown[] = [];
    hub.bus.subscribe('/device/**', ({ value }) => seen.push(value));
    bus.subscribe('/news', ({ value }) => seen.push(value));
    bus.respond('/device/b1/command', ({ value }) => seen.push(value));
    const rounds = [1, 2, 3, 4, 5, 6, 7, 8];
    for (const round of rounds) {
      if (round === 8) cluster.kill('e1', 'silent');
      await cluster.pass(round === 8 ? 30_000 : 300);
      const { upstream } = await cluster.settle(readings.info());
      assert.deepEqual(
        upstream?.map(({ unknownSinceMs }) => unknownSinceMs),
        [undefined],
      );
      bus.publish(`/device/b${round}`, 'report');
      hub.bus.publish('/news', 'news');
      await cluster.settle(hub.bus.request('/device/b1/command', 'command'));
      await cluster.pass(1000);
      assert.deepEqual(seen.splice(0).map(String).toSorted(), ['command', 'news', 'report']);
    }
    assert.deepEqual(
      await cluster.settle(readHub(cluster)),
      rounds.map((round) => `hall /device/b${round}`),
    );
  });

  it('can have the same devices if their accounts have prefixes', async () => {
    const cluster = new SimCluster(2, ['hub']);
    const accounts = { e1: { key, ...rights, prefix: '/one' }, e2: { key, ...rights, prefix: '/two' } };
    const hub = await cluster.settle(cluster.start('hub', { data: 'data', accounts }));
    await cluster.settle(hub.streams.define('all', collected));
    const seen: string[] = [];
    hub.bus.subscribe('/**/device/**', ({ topic }) => seen.push(topic));
    for (const name of ['e1', 'e2']) {
      await startEdge(cluster, name, name);
      const { streams, bus } = cluster.node(name);
      await cluster.settle(streams.define('readings', { topics: ['/device/**'] }));
      bus.respond('/device/b1/command', () => name);
      await cluster.pass(3000);
      bus.publish('/device/b1', 20);
    }
    await cluster.pass(1000);
    assert.deepEqual(seen, ['/one/device/b1', '/two/device/b1']);
    assert.deepEqual(await cluster.settle(readHub(cluster)), ['e1 /one/device/b1', 'e2 /two/device/b1']);
    assert.equal((await cluster.settle(hub.bus.request('/two/device/b1/command', 1))).value, 'e2');
  });

  it('deliver the events of a group on the publishing side, as long as it has a member there', async () => {
    const pair = new EdgePair(3, { account: { publish: ['/job'], request: ['/job'] } });
    await pair.start();
    const seen: string[] = [];
    const members = ['edge', 'hub'].map((name) => {
      const { bus } = pair.cluster.node(name);
      const options = { group: { name: 'workers', strategy: 'random' } } as const;
      return [
        bus.subscribe('/job', () => seen.push(name), options),
        bus.respond('/job', () => seen.push(name), options),
      ];
    });
    for (const side of members) {
      const { bus } = pair.cluster.node('edge');
      bus.publish('/job', 1);
      await pair.settle(bus.request('/job', 1));
      await pair.cluster.pass(1000);
      for (const member of side) member.stop();
    }
    assert.deepEqual(seen, ['edge', 'edge', 'hub', 'hub']);
    await pair.stop();
  });

  it('stay connected when they define a stream', async () => {
    const pair = new EdgePair(5, { account: rights });
    await pair.start();
    const seen: unknown[] = [];
    pair.cluster.node('hub').bus.subscribe('/device/**', ({ value }) => seen.push(value));
    await pair.define('edge', 'readings');
    pair.cluster.node('edge').bus.publish('/device/b1', 20);
    await pair.cluster.pass(1000);
    assert.deepEqual(seen, [20]);
    await pair.stop();
  });

  for (const copies of [1, 2]) {
    it(`keep the unsent records if they restart after a retention was lowered, with copies: ${copies}`, async () => {
      const cluster = new SimCluster(6, ['hub']);
      const startHub = () => cluster.settle(cluster.start('hub', { data: 'data', accounts: { hall: { key } } }));
      const edge = { hub: ['hub:7700'], name: 'hall', key };
      const options = { data: 'data', label: 'hall', seeds: ['e1:7700'], edge, registry: { voters: ['e1:7700'] } };
      const startEdges = () => cluster.settle(Promise.all(['e1', 'e2'].map((name) => cluster.start(name, options))));
      const limit = async (events: number): Promise<void> => {
        const text = `{ kind: stream, name: readings, retention: { events: ${events} }, copies: ${copies} }`;
        await cluster.settle(cluster.node('e1').resources.apply([{ file: 'f', text }]));
        await cluster.pass(16_000);
      };
      await cluster.settle((await startHub()).streams.define('all', collected));
      await startEdges();
      await limit(8);
      await cluster.settle(cluster.stop('hub'));
      const readings = await cluster.settle(cluster.node('e1').streams.open('readings'));
      for (let n = 0; n < 20; n += 1) await cluster.settle(readings.append(n));
      await limit(4);
      await cluster.settle(Promise.all(['e1', 'e2'].map((name) => cluster.stop(name))));
      await startEdges();
      await cluster.pass(16_000);
      await startHub();
      await cluster.pass(60_000);
      assert.equal((await cluster.settle(readHub(cluster))).length, 20);
    });
  }

  it('keep sending a stream that is redefined', async () => {
    const pair = new EdgePair(4);
    await pair.start();
    await pair.define('hub', 'all', collected);
    await pair.define('edge', 'readings');
    for (const events of [1, 2]) {
      await pair.cluster.pass(3000);
      await pair.settle(pair.cluster.node('edge').streams.update('readings', { retention: { events } }));
      await pair.append('edge', 'readings', [events, events]);
    }
    await pair.cluster.pass(3000);
    assert.deepEqual(await pair.values('hub', 'all'), [1, 1, 2, 2]);
    await pair.stop();
  });
});
