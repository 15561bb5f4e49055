import assert from 'node:assert/strict';
import { must } from '../../../src/base/assert.ts';
import { sleep } from '../../../src/base/time/waiting.ts';
import { hostOf } from '../../../src/host/host-of.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import { nodeSinksOf } from '../../../src/state/sinks/api/node-sinks-of.ts';
import { streams } from '../../../src/state/streams/feature.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';
import { healthyDisk } from '../../../src/testing/sim-disk.ts';
import { ReplicaCluster } from './replica-cluster.ts';

const names = ['a', 'b', 'c'];
let cluster: SimCluster;

async function apply(fields: string): Promise<void> {
  const text = `{ kind: stream, name: s, ${fields} }`;
  await cluster.settle(cluster.node('a').resources.apply([{ file: 's.yaml', text }]));
}

async function begin(options: NodeOptions, fields: string): Promise<void> {
  cluster = new SimCluster(1, names);
  await cluster.settle(Promise.all(names.map((name) => cluster.start(name, options))));
  await cluster.pass(5000);
  await apply(fields);
  await cluster.pass(5000);
}

/** Publishes numbers on all nodes in turn while `work` runs, and resolves with them. */
async function publishDuring(work: () => Promise<void>): Promise<number[]> {
  const published: number[] = [];
  const done = new AbortController();
  const publishing = (async () => {
    while (!done.signal.aborted) {
      for (const name of names) cluster.node(name).bus.publish('/in', published.push(published.length) - 1);
      await sleep(cluster.simulator, 2);
    }
  })();
  await work();
  done.abort();
  await cluster.settle(publishing);
  await cluster.pass(2000);
  return published;
}

async function read(): Promise<{ values: number[]; gaps: string[] }> {
  const [values, gaps]: [number[], string[]] = [[], []];
  const stream = await cluster.node('b').streams.open('s');
  for await (const { value } of stream.read({ untilNow: true, onGap: ({ reason }) => void gaps.push(reason) })) {
    values.push(Number(value));
  }
  return { values: values.toSorted((left, right) => left - right), gaps };
}

const info = () =>
  cluster.settle(
    cluster
      .node('b')
      .streams.open('s')
      .then((stream) => stream.info()),
  );

describe('a new definition of a stream that records topics @slow', () => {
  afterEach(() => {
    for (const name of cluster.running) cluster.kill(name, 'reset');
  });

  const replicated = withReplication(names);
  const unreplicated = { ...replicated, copies: 1 as const };
  const before = 'topics: [/in], retention: { age: 1d }';
  for (const [title, options, after] of [
    ['a lower retention, with replicas', replicated, 'topics: [/in], retention: { age: 1h }'],
    ['a lower retention, without replicas', unreplicated, 'topics: [/in], retention: { age: 1h }'],
    ['more replicas', unreplicated, `${before}, copies: 3`],
  ] as const) {
    it(`records each event once, without a gap: ${title}`, async () => {
      await begin(options, before);
      const { definition } = await info();
      const values = await publishDuring(async () => {
        await apply(after);
        await cluster.pass(500);
        assert.notDeepEqual((await info()).definition, definition);
        await cluster.settle(cluster.node('a').resources.rollback());
        await cluster.pass(500);
      });
      assert.deepEqual(await cluster.settle(read()), { values, gaps: [] });
    });
  }

  it('records each acknowledged report once, without a gap', async () => {
    await begin(replicated, before);
    const values: number[] = [];
    const report = async (name: string): Promise<void> => {
      const sinks = nodeSinksOf(cluster.node(name));
      for (let index = 0; index < 40; index += 1) {
        const { kind } = await sinks.keep('/in', values.push(values.length) - 1, { timeoutMs: 10_000 });
        assert.equal(kind, 'kept');
      }
    };
    const reporting = Promise.all(names.map(report));
    await apply('topics: [/in], retention: { age: 1h }');
    await cluster.settle(reporting);
    assert.deepEqual((await info()).definition.retention, { ageMs: 3_600_000 });
    assert.deepEqual(await cluster.settle(read()), { values, gaps: [] });
  });

  it('shows a gap if the disk refuses events during the change', async () => {
    await begin(unreplicated, before);
    const { faults, names: files } = cluster.disk((await info()).home);
    await publishDuring(async () => {
      faults.totalBytes = files.usedBytes;
      await apply('topics: [/in], retention: { age: 2d }');
      await cluster.pass(300);
    });
    Object.assign(faults, healthyDisk());
    await cluster.pass(40_000);
    assert.deepEqual([...new Set((await cluster.settle(read())).gaps)], ['not-recorded']);
  });
});

describe('a stream resource that was changed while all disks were full @slow', () => {
  for (const outageMs of [15_000, 30_000]) {
    it(`is ready on all nodes soon after an outage of ${outageMs} ms`, async () => {
      const site = new ReplicaCluster(names, { copies: 3 });
      ({ cluster } = site);
      await site.start(...names);
      await apply('topics: [/in], retention: { age: 1d }');
      await cluster.pass(5000);
      for (const name of names) cluster.disk(name).faults.totalBytes = cluster.disk(name).names.usedBytes;
      await cluster.pass(12_000);
      await apply('topics: [/in], retention: { age: 12h }');
      await cluster.pass(outageMs);
      const listStates = async () =>
        (await cluster.settle(cluster.node('a').resources.status())).map(({ state }) => state);
      assert.deepEqual(await listStates(), ['failed', 'failed', 'failed']);
      for (const name of names) Object.assign(cluster.disk(name).faults, healthyDisk());
      await cluster.pass(8000);
      assert.deepEqual(await listStates(), ['ready', 'ready', 'ready']);
      assert.deepEqual((await info()).definition.retention, { ageMs: 12 * 3_600_000 });
      site.killAll();
    });
  }
});

describe('a stream resource after a failover @slow', () => {
  const retentionOf = (node: string, name: string) => streamsOf(node).definitionOf(name)?.retention;
  const streamsOf = (node: string) => must(hostOf(cluster.node(node)).find(streams), 'streams').streams;
  const placeOf = (name: string) => must(streamsOf('a').parts.directory.find(name), 'a place');

  for (const [settings, name] of [
    ['strict: true', 's'],
    ['strict: false', 's'],
    ['partitions: 2', 's.part-0'],
  ] as const) {
    it(`gets a definition again that only its dead leader had stored (${settings})`, async () => {
      const nodes = [...names, 'd'];
      const site = new ReplicaCluster(nodes, { copies: 2 });
      ({ cluster } = site);
      await site.start(...nodes);
      await apply(`${settings}, retention: { events: 10 }`);
      await cluster.pass(5000);
      const { home: leader, copy } = placeOf(name);
      const others = nodes.filter((one) => one !== leader);
      // All nodes learn of the change, but the follower cannot store it.
      const { faults } = cluster.disk(must(copy, 'a follower'));
      faults.writeFailPercent = 100;
      await apply(`${settings}, retention: { events: 20 }`);
      await cluster.until(() => others.every((one) => retentionOf(one, name)?.events === 20));
      cluster.kill(leader, 'reset');
      Object.assign(faults, healthyDisk());
      await cluster.pass(30_000);
      const reports = await cluster.settle(cluster.node(must(copy, 'a follower')).resources.status());
      assert.deepEqual(
        reports.map(({ node, state }) => [state, retentionOf(node, name)?.events]),
        others.map(() => ['ready', 20]),
      );
      site.killAll();
    });
  }

  it('keeps a definition that a program has set', async () => {
    const site = new ReplicaCluster(names, { copies: 3 });
    ({ cluster } = site);
    await site.start(...names);
    await apply('retention: { events: 10 }');
    await cluster.pass(5000);
    await cluster.settle(cluster.node('a').streams.update('s', { retention: { events: 20 } }));
    await cluster.pass(1000);
    cluster.kill(placeOf('s').home, 'reset');
    await cluster.pass(30_000);
    assert.deepEqual(
      cluster.running.map((node) => retentionOf(node, 's')?.events),
      [20, 20],
    );
    site.killAll();
  });
});
