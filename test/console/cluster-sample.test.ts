import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { ClusterSample, type ClusterSampleData } from '../../src/console/cluster-sample.ts';
import { serveConsole } from '../../src/console/console-service.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';

describe('the overview of the console', () => {
  let cluster: SimCluster;
  /** Fails if the answer takes more than 200 ms. */
  const read = (): Promise<ClusterSampleData> => cluster.settle(serveConsole(cluster.node('a')).sample.read(), 200);

  beforeEach(async () => {
    cluster = new SimCluster(1, ['a', 'b', 'c']);
    await cluster.startAll();
    await cluster.pass(2000);
  });

  for (const how of ['reset', 'silent'] as const) {
    it(`shows a node that was killed (${how}) within 3 s, and remembers it`, async () => {
      await read();
      cluster.kill('c', how);
      const start = cluster.simulator.now();
      for (let isShown = false; !isShown;) {
        // The pause of the page.
        await cluster.pass(900);
        isShown = !(await read()).nodes.some(
          ({ name, status, error }) => name === 'c' && status === 'alive' && error === undefined,
        );
        assert.ok(cluster.simulator.now() - start < 3000);
      }
      await cluster.pass(60_000);
      assert.deepEqual(
        (await read()).gone.map(({ name, status }) => `${name} ${status}`),
        ['c failed'],
      );
    });
  }

  it('forgets a failed node after an hour @slow', async () => {
    await read();
    cluster.kill('c', 'reset');
    await cluster.pass(3_590_000);
    assert.equal((await read()).gone.length, 1);
    await cluster.pass(20_000);
    assert.deepEqual((await read()).gone, []);
  });

  it('queries each node once for all viewers, and not at all without viewers', async () => {
    const invoke = mock.method(cluster.node('a').rpc, 'invoke');
    for (let viewer = 0; viewer < 50; viewer += 1) await read();
    await cluster.pass(30_000);
    assert.equal(invoke.mock.callCount(), 3);
    assert.equal(Reflect.get(cluster.node('b').bus, 'onPublished'), undefined);
  });

  it('stays small with 10,000 topics and subscriptions, and follows the topic that is busy now @slow', async () => {
    const { bus } = cluster.node('b');
    await read();
    for (let index = 0; index < 10_000; index += 1) {
      bus.subscribe(`/t/${index}`, () => undefined, { broker: false });
      bus.publish(`/t/${index}`, 1);
    }
    for (let second = 0; second < 50; second += 1) {
      for (let count = 0; count < 20; count += 1) bus.publish(second < 30 ? '/t/7' : '/new', 1);
      await cluster.pass(1000);
      await read();
    }
    const sample = await read();
    const { topics: [first] = [], totals } = sample.nodes[1]?.stats ?? {};
    assert.deepEqual([first?.topic, Math.round(first?.perSecond ?? 0), totals?.subscriptions], ['/new', 20, 10_000]);
    assert.ok(JSON.stringify(sample).length < 20_000);
  });

  it('does not show a restarted member with the version of its previous epoch', async () => {
    const node = cluster.node('a');
    const { name, bus, rpc, state, startup } = node;
    const members = node.members().map((one) => Object.assign({}, one, one.name === 'b' && { epoch: one.epoch + 1 }));
    const sample = new ClusterSample({ name, bus, rpc, state, startup, members: () => members }, cluster.simulator);
    const { nodes } = await cluster.settle(sample.read());
    assert.deepEqual(
      nodes.filter(({ version }) => version !== undefined).map((one) => one.name),
      ['a', 'c'],
    );
  });

  it('names the members about which two nodes disagree', async () => {
    const { name, bus, rpc, state, startup } = cluster.node('a');
    const members = Object.entries({ a: 'alive', b: 'suspect', d: 'alive' }).map(([one, status]) => ({
      name: one,
      status,
      address: '',
    }));
    const sample = new ClusterSample({ name, bus, rpc, state, startup, members: () => members }, cluster.simulator);
    const { nodes } = await cluster.settle(sample.read());
    assert.deepEqual(nodes[1]?.differences?.map((one) => `${one.name} ${one.status}`).toSorted(), [
      'b alive',
      'c alive',
      'd missing',
    ]);
  });
});
