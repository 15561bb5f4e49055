import assert from 'node:assert/strict';
import { writeTickMs } from '../../../src/io/storage/machine/write-coalescer.ts';
import { waitMsMax } from '../../../src/state/streams/replication/beat-join.ts';
import { nodeSinksOf } from '../../../src/state/sinks/api/node-sinks-of.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';

const count = 500;

async function start(names: readonly string[]) {
  const cluster = new SimCluster(1, names);
  await cluster.startAll(names.length === 1 ? { data: '/data' } : withReplication(names));
  const stream = await cluster.settle(cluster.node('a').streams.define('reports', { topics: ['/report/*'] }));
  await cluster.settle(stream.append(0, { topic: '/first' }));
  await cluster.pass(names.length === 1 ? 0 : 8000);
  const read = (): readonly number[] => [
    cluster.network.faults.counts.pieces,
    ...(['writes', 'syncs'] as const).map((kind) =>
      names.reduce((sum, name) => sum + cluster.disk(name).counts[kind], 0),
    ),
  ];
  /** Sends 500 reports in one second. Returns what all nodes needed for one of them. */
  const measure = async (send: (node: string, topic: string) => unknown) => {
    const [before, sent]: [readonly number[], unknown[]] = [read(), []];
    for (let device = 0; device < count; device += 1) {
      sent.push(send(names[device % names.length] ?? '', `/report/d${device}`));
      await cluster.pass(2);
    }
    await cluster.settle(Promise.all(sent));
    const [sockets = NaN, files = NaN, syncs = NaN] = read().map((now, at) => (now - (before[at] ?? 0)) / count);
    return { sockets, files, syncs };
  };
  const timeOf = async (work: Promise<unknown>): Promise<number> => {
    const startMs = cluster.simulator.now();
    await cluster.settle(work);
    return cluster.simulator.now() - startMs;
  };
  const countReports = async (): Promise<number> => {
    const topics: string[] = [];
    for await (const { topic } of stream.read({ untilNow: true })) topics.push(topic);
    return topics.filter((topic) => topic.startsWith('/report/')).length;
  };
  const keep = (node: string, topic: string) => nodeSinksOf(cluster.node(node)).keep(topic, 20);
  return { cluster, stream, measure, timeOf, countReports, keep };
}

describe('a stream that records 500 reports a second', () => {
  it('needs one write and one sync for each tick on one node', async () => {
    const { cluster, measure, countReports } = await start(['a']);
    const costs = await measure((node, topic) => cluster.node(node).bus.publish(topic, 20));
    // Without the tick both are 1.
    assert.ok(costs.files < 0.07 && costs.syncs < 0.07, JSON.stringify(costs));
    assert.equal(await cluster.settle(countReports()), count);
  });

  it('lets no append and no confirmed publish wait for the tick @slow', async () => {
    const { cluster, stream, measure, timeOf } = await start(['a']);
    const { bus } = cluster.node('a');
    const waits: number[] = [];
    const note = (work: Promise<unknown>): Promise<unknown> => {
      const startMs = cluster.simulator.now();
      return work.then(() => waits.push(cluster.simulator.now() - startMs));
    };
    await measure((_, topic) => {
      bus.publish(topic, 20);
      if (topic.endsWith('03')) return note(stream.append(1, { topic: '/direct' }));
      return topic.endsWith('47') ? note(bus.publishConfirmed(topic, 1, { level: 'handled' })) : undefined;
    });
    waits.push(await timeOf(stream.append(1, { topic: '/direct' })));
    assert.ok(waits.length === 10 && Math.max(...waits) < writeTickMs / 2, waits.join());
  });

  it('shows a gap for the reports that were buffered when the power failed', async () => {
    const { cluster, measure } = await start(['a']);
    const { bus } = cluster.node('a');
    // A write that the failure tears would be a gap of its own, which torn-writes.test.ts covers.
    cluster.disk('a').faults.delayMaxMs = 0;
    await measure((_, topic) => bus.publish(topic, cluster.simulator.wallMs()));
    bus.publish('/report/last', cluster.simulator.wallMs());
    const failedMs = cluster.simulator.wallMs();
    cluster.failPower();
    const node = await cluster.settle(cluster.start('a', { data: '/data' }));
    const [times, gaps]: [unknown[], unknown[]] = [[], []];
    const readAll = async (): Promise<void> => {
      const stream = await node.streams.open('reports');
      const onGap = (gap: object): void => void gaps.push('sinceMs' in gap ? gap.sinceMs : gap);
      for await (const { value } of stream.read({ untilNow: true, onGap })) times.push(value);
    };
    await cluster.settle(readAll());
    assert.deepEqual(gaps, [times.at(-1)]);
    assert.ok(failedMs - Number(times.at(-1)) < 1.5 * writeTickMs);
  });

  for (const names of [['a'], ['a', 'b', 'c']]) {
    it(`flushes the buffered records when its leader stops, on ${names.join(', ')} @slow`, async () => {
      const { cluster, measure } = await start(names);
      const leader = cluster.node('a');
      await measure((_, topic) => leader.bus.publish(topic, 20));
      leader.bus.publish('/report/last', 20);
      await cluster.settle(leader.stop());
      const node = names.length === 1 ? await cluster.settle(cluster.start('a', { data: '/data' })) : cluster.node('b');
      const topics: string[] = [];
      const readAll = async (): Promise<void> => {
        const stream = await node.streams.open('reports');
        for await (const { topic } of stream.read({ untilNow: true, onGap: () => undefined })) topics.push(topic);
      };
      await cluster.pass(1000);
      await cluster.settle(readAll());
      assert.deepEqual([topics.length, topics.at(-1)], [count + 2, '/report/last']);
    });
  }

  it('needs one sync per beat on each of three replicas, and sends each report to the leader once @slow', async () => {
    const { cluster, measure, timeOf, countReports, keep } = await start(['a', 'b', 'c']);
    const countEvents = (): number =>
      cluster
        .node('a')
        .bus.links()
        .reduce((sum, { received }) => sum + received, 0);
    const before = countEvents();
    const costs = await measure(keep);
    assert.ok(costs.sockets < 1.15 && costs.files < 0.36 && costs.syncs < 0.36, JSON.stringify(costs));
    assert.equal(countEvents(), before);
    assert.equal(await cluster.settle(countReports()), count);
    await cluster.pass(30);
    assert.ok((await timeOf(keep('b', '/report/lone'))) < waitMsMax);
  });

  it('still delivers the reports to other subscriptions on its leader @slow', async () => {
    const { cluster, countReports, keep } = await start(['a', 'b', 'c']);
    for (const pattern of ['/report/*', '/report/**', '/report/d1']) {
      const topics: string[] = [];
      const subscription = cluster.node('a').bus.subscribe(pattern, ({ topic }) => void topics.push(topic));
      await cluster.settle(subscription.ready({ scope: 'cluster' }));
      await cluster.settle(keep('b', '/report/d1'));
      await cluster.until(() => topics.length === 1);
      subscription.stop();
    }
    await cluster.pass(100);
    await cluster.settle(cluster.node('b').bus.publishConfirmed('/report/plain', 1, { level: 'handled' }));
    assert.equal(await cluster.settle(countReports()), 4);
  });
});
