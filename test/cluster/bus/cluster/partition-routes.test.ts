import assert from 'node:assert/strict';
import { findTopicPartition, type TopicPartition } from '../../../../src/base/partition.ts';
import type { BusSubscription, SubscribeOptions } from '../../../../src/cluster/bus/api.ts';
import { onlyPartition, type SinkOptions } from '../../../../src/cluster/bus/bypass.ts';
import { readPatternInterest, writePatternInterest } from '../../../../src/cluster/bus/machine/interest-row.ts';
import type { NodeOptions } from '../../../../src/node/options/node-options.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';

const key = { count: 3, keyLevels: 1, keyAfter: ['/job'] };
/** One topic of each partition. */
const topics = [0, 1, 2].map(
  (index) =>
    Array.from({ length: 30 }, (_, id) => `/job/${id}/done`).find(
      (topic) => findTopicPartition(topic, key) === index,
    ) ?? '',
);

describe('a subscription of one partition', () => {
  let cluster: SimCluster;

  async function start(options: NodeOptions = {}): Promise<void> {
    cluster = new SimCluster(1, ['a', 'b']);
    await cluster.startAll(options);
  }

  function subscribe(index: number | undefined, more: SubscribeOptions = {}): BusSubscription {
    const options: SinkOptions = { [onlyPartition]: index === undefined ? undefined : { ...key, index } };
    return cluster.node('b').bus.subscribe('/job/**', () => undefined, { ...more, ...options });
  }

  /** Returns the partitions whose events node a sends to a subscription outside groups on node b. */
  async function listSent(): Promise<number[]> {
    await cluster.pass(1000);
    return topics.flatMap((topic, index) => (cluster.node('a').bus.publish(topic, 1).nodes === 1 ? [index] : []));
  }

  it('attracts only its topics, and takes none from other subscriptions of its pattern', async () => {
    await start();
    const first = subscribe(0);
    assert.deepEqual(await listSent(), [0]);
    subscribe(2);
    assert.deepEqual(await listSent(), [0, 2]);
    const plain = subscribe(undefined);
    assert.deepEqual(await listSent(), [0, 1, 2]);
    for (const subscription of [plain, first]) subscription.stop();
    assert.deepEqual(await listSent(), [2]);
    const member = subscribe(undefined, { group: { name: 'g', strategy: 'random' } });
    await listSent();
    await cluster.pass(100);
    assert.equal(member.stats.received, 3);
  });

  it('attracts all topics if a hook may change them', async () => {
    await start({ bus: { hooks: { onDeliver: (event) => event } } });
    subscribe(0);
    assert.deepEqual(await listSent(), [0, 1, 2]);
  });
});

describe('the partitions in an interest row', () => {
  const partitions: TopicPartition[] = [
    { ...key, index: 2 },
    { index: 0, count: 64 },
    { index: 0, count: 2, keyLevels: 0, keyAfter: [] },
  ];

  it('follow the other fields', () => {
    for (const groups of [[], [{ name: 'g', strategy: 'random', order: 1, members: 2 } as const]]) {
      for (const ids of [undefined, ['stream']]) {
        const row = { plain: 1, ...(ids && { ids }), groups };
        const [short, long] = [writePatternInterest(row), writePatternInterest({ ...row, partitions })];
        assert.deepEqual(long.subarray(0, short.length), short);
        assert.deepEqual([readPatternInterest(short), readPatternInterest(long)], [row, { ...row, partitions }]);
      }
    }
  });

  it('are ignored if they are malformed', () => {
    const row = { plain: 1, groups: [] };
    const bytes = writePatternInterest({ ...row, partitions });
    for (let length = 3; length < bytes.length; length += 1) {
      assert.deepEqual(readPatternInterest(bytes.subarray(0, length)), row);
    }
    assert.deepEqual(readPatternInterest(writePatternInterest({ ...row, partitions: [{ index: 0, count: 0 }] })), row);
  });
});
