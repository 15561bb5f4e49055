import assert from 'node:assert/strict';
import { findTopicPartition } from '../../../src/base/partition.ts';
import { onlyPartition, type SinkOptions } from '../../../src/cluster/bus/bypass.ts';
import { explainReceivers } from '../../../src/node/summary/explain-receivers.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

describe("the explanation of a topic's receivers", () => {
  for (const strategy of ['oldest', 'by-key', 'hashed'] as const) {
    it(`names the one member that gets the event, in a group by ${strategy}`, async () => {
      const cluster = new SimCluster(1, ['a', 'b', 'c']);
      const nodes = await cluster.startAll();
      const got: string[] = [];
      for (const node of nodes.toReversed().flatMap((one) => [one, one, one])) {
        const { id } = node.bus.subscribe('/job/*', () => void got.push(`${node.name} ${id}`), {
          group: { name: 'work', strategy },
        });
      }
      await cluster.pass(2000);
      const from = cluster.node('a');
      for (const topic of ['/job/1', '/job/2', '/job/3', '/job/4', '/job/5', '/job/6']) {
        const { receivers, groups } = await cluster.settle(explainReceivers(from, topic, 'a', {}));
        from.bus.publish(topic, 1);
        await cluster.until(() => got.length > 0);
        assert.deepEqual(
          receivers.filter(({ gets }) => gets !== 'no').map((one) => `${one.gets} ${one.node} ${one.subscription}`),
          got.splice(0).map((one) => `yes ${one}`),
        );
        assert.deepEqual(groups, from.bus.explain(topic).groups);
      }
    });
  }

  it('names only the leader of the partition that has the topic, and blames no link for the others', async () => {
    const cluster = new SimCluster(1, ['a', 'b', 'c']);
    const key = { count: 3 };
    for (const [index, { bus }] of (await cluster.startAll()).entries()) {
      const options: SinkOptions = { [onlyPartition]: { ...key, index } };
      bus.subscribe('/job/*', () => undefined, { id: 'stream jobs', ...options });
    }
    await cluster.pass(2000);
    for (const topic of ['/job/1', '/job/2', '/job/3']) {
      const { receivers } = await cluster.settle(explainReceivers(cluster.node('a'), topic, 'a', {}));
      assert.deepEqual(
        receivers.filter(({ subscription }) => subscription !== undefined).map(({ gets, node }) => `${gets} ${node}`),
        [`yes ${'abc'[findTopicPartition(topic, key)]}`],
      );
    }
  });

  it('notes when a matching subscription does not receive events from other nodes', async () => {
    const cluster = new SimCluster(1, ['a']);
    for (const node of await cluster.startAll()) node.bus.subscribe('/job', () => undefined, { broker: false });
    const { receivers } = await cluster.settle(explainReceivers(cluster.node('a'), '/job', 'a', {}));
    assert.equal(receivers[0]?.reason, 'The pattern matches. It is not for events of other nodes.');
  });

  it('names no member of a group that chooses at random, even if another node publishes', async () => {
    const cluster = new SimCluster(1, ['a', 'b']);
    const group = { name: 'work', strategy: 'random' } as const;
    for (const node of await cluster.startAll()) node.bus.subscribe('/job', () => undefined, { group });
    await cluster.pass(2000);
    const { receivers } = await cluster.settle(explainReceivers(cluster.node('a'), '/job', 'b', {}));
    assert.deepEqual(
      receivers.map(({ gets }) => gets),
      ['maybe', 'maybe'],
    );
  });
});
