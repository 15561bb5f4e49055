import assert from 'node:assert/strict';
import type { StreamDefinition, StreamEvent } from '../../../src/state/streams/api.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

const data = { data: 'data', copies: 1 } as const;

async function startPair(seed: number, names: readonly string[] = ['a', 'b']): Promise<SimCluster> {
  const cluster = new SimCluster(seed, names);
  await cluster.settle(Promise.all(names.map((name) => cluster.start(name, data))), 60_000);
  await cluster.pass(3000);
  return cluster;
}

async function define(cluster: SimCluster, node: string, definition: StreamDefinition = {}): Promise<void> {
  await cluster.settle(cluster.node(node).streams.define('log', definition), 20_000);
}

/** Appends numbers; each must be acknowledged within a minute, after repetitions if needed. */
async function append(cluster: SimCluster, node: string, values: readonly number[]): Promise<void> {
  const stream = await cluster.settle(cluster.node(node).streams.open('log'), 10_000);
  await cluster.settle(Promise.all(values.map((value) => stream.append(value))), 30_000);
}

async function readAll(cluster: SimCluster, node: string): Promise<readonly unknown[]> {
  const stream = await cluster.settle(cluster.node(node).streams.open('log'), 10_000);
  const read = async (): Promise<readonly StreamEvent[]> => {
    const events: StreamEvent[] = [];
    for await (const event of stream.read({ untilNow: true, onGap: () => undefined })) events.push(event);
    return events;
  };
  return (await cluster.settle(read(), 20_000)).map(({ value }) => value);
}

function sorted(values: readonly unknown[]): readonly number[] {
  return values.map(Number).toSorted((left, right) => left - right);
}

describe('a stream that both sides of a network partition defined', () => {
  it('has every acknowledged record once after healing, including those appended during the merge @slow', async () => {
    for (const seed of [31, 32]) {
      const cluster = await startPair(seed);
      cluster.network.faults.isolate('b');
      await cluster.pass(30_000);
      await define(cluster, 'a');
      await cluster.pass(1000);
      await define(cluster, 'b');
      await append(cluster, 'a', [1, 2, 3]);
      await append(cluster, 'b', [11, 12, 13]);
      const acknowledged = [1, 2, 3, 11, 12, 13];
      cluster.network.faults.heal();
      const stream = await cluster.settle(cluster.node('b').streams.open('log'), 10_000);
      for (let value = 100; value < 300; value += 1) {
        stream.append(value).then(
          () => acknowledged.push(value),
          () => undefined,
        );
        await cluster.pass(20);
      }
      await cluster.pass(30_000);
      const [atA, atB] = [await readAll(cluster, 'a'), await readAll(cluster, 'b')];
      assert.deepEqual(atB, atA);
      assert.ok(acknowledged.length > 100);
      const kept = new Set(atA);
      assert.deepEqual(
        acknowledged.filter((value) => !kept.has(value)),
        [],
      );
      assert.equal(kept.size, atA.length, 'nothing is there twice');
      const infos = await cluster.settle(cluster.node('b').streams.list(), 10_000);
      assert.deepEqual(
        infos.map(({ home: leader, available }) => [leader, available]),
        [['a', true]],
      );
      for (const name of ['b', 'a']) await cluster.settle(cluster.stop(name), 60_000);
    }
  });

  it('is reported, and so is a definition that is superseded', async () => {
    const cluster = new SimCluster(33, ['a', 'b']);
    const lines: string[] = [];
    const add = (text: string): void => void lines.push(text);
    const logger = { error: add, warn: add, info: () => undefined, debug: () => undefined };
    await cluster.settle(cluster.start('a', data), 60_000);
    await cluster.settle(cluster.start('b', { ...data, logger }), 60_000);
    await cluster.until(() => cluster.node('b').registry.state === 'connected');
    cluster.network.faults.isolate('b');
    await cluster.pass(30_000);
    await define(cluster, 'a', { topics: ['/x'] });
    await cluster.pass(1000);
    await define(cluster, 'b', { topics: ['/y'] });
    await append(cluster, 'b', [1]);
    cluster.network.faults.heal();
    await cluster.pass(30_000);
    assert.deepEqual(await readAll(cluster, 'a'), [1]);
    assert.equal(lines.filter((line) => line.startsWith('two nodes defined the same stream')).length, 1);
    assert.equal(lines.filter((line) => line.startsWith('the definition of this node does not count')).length, 1);
    for (const name of ['b', 'a']) await cluster.settle(cluster.stop(name), 60_000);
  });

  it('causes no warning if both define it at the same moment', async () => {
    const cluster = new SimCluster(33, ['a', 'b']);
    const lines: string[] = [];
    const add = (text: string): void => void lines.push(text);
    const nodes = await cluster.startAll({
      ...data,
      logger: { error: add, warn: add, info: () => undefined, debug: () => undefined },
    });
    await cluster.pass(3000);
    await cluster.settle(Promise.all(nodes.map(({ streams }) => streams.define('log', {}))));
    await cluster.pass(3000);
    assert.deepEqual(
      lines.filter((line) => line.includes('stream')),
      [],
    );
  });

  it('keeps its consumers after the merge', async () => {
    const cluster = await startPair(34);
    cluster.network.faults.isolate('b');
    await cluster.pass(30_000);
    const handled = new Set<unknown>();
    for (const name of ['a', 'b']) {
      await define(cluster, name);
      const stream = await cluster.settle(cluster.node(name).streams.open('log'), 10_000);
      stream.consumer('worker').handle(({ value }) => void handled.add(value));
      await cluster.pass(1000);
    }
    await append(cluster, 'a', [1, 2]);
    await append(cluster, 'b', [11, 12]);
    cluster.network.faults.heal();
    await cluster.pass(60_000);
    await append(cluster, 'a', [21]);
    await append(cluster, 'b', [22]);
    await cluster.pass(10_000);
    assert.deepEqual(sorted([...handled]), [1, 2, 11, 12, 21, 22]);
    const stream = await cluster.settle(cluster.node('b').streams.open('log'), 10_000);
    assert.equal((await cluster.settle(stream.consumer('worker').info(), 10_000)).members, 2);
    for (const name of ['b', 'a']) await cluster.settle(cluster.stop(name), 60_000);
  });
});

describe('a stream that was removed', () => {
  it('can be defined again on any node, whichever removed it', async () => {
    const cluster = await startPair(35, ['a', 'b', 'c']);
    await define(cluster, 'a', { topics: ['/x'] });
    await append(cluster, 'c', [1]);
    await cluster.settle(cluster.node('b').streams.remove('log'), 10_000);
    await cluster.pass(3000);
    for (const name of ['a', 'b', 'c']) {
      await assert.rejects(cluster.settle(cluster.node(name).streams.open('log'), 10_000), { code: 'not-found' });
    }
    await define(cluster, 'c', { topics: ['/y'] });
    await append(cluster, 'a', [2]);
    await append(cluster, 'b', [3]);
    assert.deepEqual(await readAll(cluster, 'a'), [2, 3]);
    for (const name of ['c', 'b', 'a']) await cluster.settle(cluster.stop(name), 60_000);
  });

  it('keeps the topics of both when two programs define it concurrently', async () => {
    const cluster = await startPair(36, ['a']);
    const { streams } = cluster.node('a');
    const both = Promise.allSettled([
      streams.define('log', { topics: ['/x'] }),
      streams.define('log', { topics: ['/y'] }),
    ]);
    const results = await cluster.settle(both, 10_000);
    assert.deepEqual(
      results.map(({ status }) => status),
      ['fulfilled', 'fulfilled'],
    );
    await cluster.settle(cluster.stop('a'), 60_000);
    await cluster.settle(cluster.start('a', data), 60_000);
    const [info] = await cluster.settle(cluster.node('a').streams.list());
    assert.deepEqual(info?.definition, { topics: ['/x', '/y'] });
    await cluster.settle(cluster.stop('a'), 60_000);
  });
});
