import assert from 'node:assert/strict';
import { must } from '../../../../src/base/assert.ts';
import { findTopicPartition, listPartitions } from '../../../../src/base/partition.ts';
import { sleep } from '../../../../src/base/time/waiting.ts';
import { hostOf } from '../../../../src/host/host-of.ts';
import { nodeSinksOf } from '../../../../src/state/sinks/api/node-sinks-of.ts';
import type { StreamEvent } from '../../../../src/state/streams/api.ts';
import { streams } from '../../../../src/state/streams/feature.ts';
import { ReplicaCluster } from '../replica-cluster.ts';

const three = ['a', 'b', 'c'];
const six = [...three, 'd', 'e', 'f'];
const settings = { partitions: 6, keyLevels: 2, topics: ['/job/**'] };
let nodes: ReplicaCluster;

/** The replicas of each partition, its leader first. */
function listReplicas(): readonly (readonly string[])[] {
  const { directory } = must(hostOf(nodes.cluster.node('a')).find(streams), 'streams').streams.parts;
  return listPartitions('jobs', 6).map((name) => directory.replicasOf(name));
}

/** How many partitions each running node leads, and of how many it is a replica. */
function countShares(): string {
  const all = listReplicas();
  const shareOf = (node: string): string =>
    `${all.filter(([leader]) => leader === node).length}/${all.filter((names) => names.includes(node)).length}`;
  return nodes.cluster.running.toSorted().map(shareOf).join(' ');
}

function awaitShares(wanted: string): Promise<void> {
  return nodes.cluster.until(() => countShares() === wanted, 150_000);
}

/** Node a sends numbered events for 12 keys, each when the last one of its key is acknowledged. The result stops that, and gives what was sent. */
function write(send: (topic: string, value: number) => Promise<unknown>): () => Promise<Record<string, number[]>> {
  const { clock } = nodes.cluster.node('a').parts;
  const done = new AbortController();
  const writing = Array.from({ length: 12 }, async (_, key) => {
    const sent: number[] = [];
    while (!done.signal.aborted) {
      await send(`/job/${key}/${sent.length % 2}`, sent.length);
      sent.push(sent.length);
      await sleep(clock, 2000 + key * 137);
    }
    return [`${key}`, sent] as const;
  });
  const all = Promise.all(writing);
  return async () => {
    done.abort();
    return Object.fromEntries(await nodes.cluster.settle(all));
  };
}

function toValuesByKey(events: readonly StreamEvent[]): Record<string, unknown[]> {
  const byKey: Record<string, unknown[]> = {};
  for (const { topic, value, partition } of events) {
    assert.equal(partition, findTopicPartition(topic, { count: 6, keyLevels: 2 }));
    (byKey[topic.split('/')[2] ?? ''] ??= []).push(value);
  }
  return byKey;
}

function readAll(onGap: () => void = () => undefined): Promise<Record<string, unknown[]>> {
  return nodes.use('a', async (stream) => {
    const events: StreamEvent[] = [];
    for await (const event of stream.read({ untilNow: true, onGap })) events.push(event);
    return toValuesByKey(events);
  });
}

describe('the partitions of a replicated stream', () => {
  afterEach(() => nodes.killAll());

  it('spread evenly, and keep each acknowledged report once and in order, while nodes join, leave and die @slow', async () => {
    nodes = new ReplicaCluster(six, { copies: 3 });
    const { cluster } = nodes;
    await nodes.start(...three);
    await nodes.define('a', settings);
    assert.equal(countShares(), '2/6 2/6 2/6');
    const stream = await cluster.settle(cluster.node('a').streams.open('jobs'));
    const [followed, consumed]: [StreamEvent[], StreamEvent[]] = [[], []];
    const reading = stream
      .read({ from: 'new', onGap: () => undefined })
      .toObservable()
      .subscribe((event) => followed.push(event));
    stream.consumer('work').handle((event) => consumed.push(event));
    await cluster.pass(500);
    const sinks = nodeSinksOf(cluster.node('a'));
    const finish = write(async (topic, value) => {
      while ((await sinks.keep(topic, value, { id: `${value}` })).kind !== 'kept');
    });
    await nodes.start('d', 'e', 'f');
    await awaitShares('1/3 1/3 1/3 1/3 1/3 1/3');
    await nodes.stop('b');
    cluster.kill('e', 'reset');
    await cluster.pass(20_000);
    cluster.kill('c', 'silent');
    await awaitShares('2/6 2/6 2/6');
    const sent = await finish();
    await cluster.pass(3000);
    reading.unsubscribe();
    assert.deepEqual(await readAll(), sent);
    assert.deepEqual(toValuesByKey(followed), sent);
    const firsts = Object.entries(toValuesByKey(consumed)).map(([key, values]) => [key, [...new Set(values)]]);
    assert.deepEqual(Object.fromEntries(firsts), sent);
  });

  it('move one at a time and within their zones, and record plain events without a gap @slow', async () => {
    nodes = new ReplicaCluster(six);
    const { cluster } = nodes;
    const zoneOf = (node: string): string => (six.indexOf(node) % 2 === 0 ? 'x' : 'y');
    const start = async (name: string): Promise<void> => {
      nodes.options = { tags: { zone: zoneOf(name) } };
      await nodes.start(name);
    };
    for (const name of ['a', 'b']) await start(name);
    await nodes.define('a', { ...settings, copies: 2 });
    const { bus } = cluster.node('a');
    const finish = write(async (topic, value) => bus.publish(topic, value));
    for (const name of six.slice(2)) await start(name);
    let before = listReplicas();
    await cluster.until(() => {
      const now = listReplicas();
      assert.ok(now.filter((names, at) => names.join() !== before[at]?.join()).length <= 1);
      before = now;
      return countShares() === '1/2 1/2 1/2 1/2 1/2 1/2';
    }, 150_000);
    const sent = await finish();
    assert.deepEqual(await readAll(() => assert.fail('a gap')), sent);
    for (const names of listReplicas()) assert.deepEqual(names.map(zoneOf).toSorted(), ['x', 'y']);
    // Leaders that have taken over a partition attract only its events too.
    assert.ok(Object.keys(sent).every((key) => bus.publish(`/job/${key}/0`, 0).nodes <= 1));
  });

  it('are rebalanced once after a rolling restart, and keep the order of appends @slow', async () => {
    nodes = new ReplicaCluster(three, { copies: 3 });
    const { cluster } = nodes;
    await nodes.start(...three);
    await nodes.define('a', settings);
    await cluster.pass(35_000);
    const stream = await cluster.settle(cluster.node('a').streams.open('jobs'));
    const finish = write((topic, value) => stream.append(value, { topic, id: `${topic} ${value}` }));
    for (const name of ['b', 'c']) {
      await nodes.stop(name);
      await nodes.start(name);
      await cluster.pass(20_000);
      assert.equal(listReplicas().filter(([leader]) => leader === name).length, 0);
    }
    await awaitShares('2/6 2/6 2/6');
    const settled = listReplicas();
    await cluster.pass(10_000);
    assert.deepEqual(listReplicas(), settled);
    const sent = await finish();
    nodes.killAll();
    await nodes.start(...three);
    await cluster.pass(15_000);
    assert.deepEqual(await readAll(), sent);
  });

  it('leave a degraded node, and return when it recovers @slow', async () => {
    nodes = new ReplicaCluster(three, { copies: 3 });
    const { cluster } = nodes;
    await nodes.start(...three);
    await nodes.define('a', settings);
    const stream = await cluster.settle(cluster.node('a').streams.open('jobs'));
    const finish = write((topic, value) => stream.append(value, { topic, id: `${topic} ${value}` }));
    cluster.disk('c').faults.delayMaxMs = 400;
    await awaitShares('3/6 3/6 0/0');
    await cluster.pass(40_000);
    assert.equal(countShares(), '3/6 3/6 0/0');
    cluster.disk('c').faults.delayMaxMs = 2;
    await awaitShares('2/6 2/6 2/6');
    assert.deepEqual(await finish(), await readAll());
  });
});
