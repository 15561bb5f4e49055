import assert from 'node:assert/strict';
import { silentLogger } from '../../../src/base/logger.ts';
import type { StreamEvent, StreamGap, Streams } from '../../../src/state/streams/api.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

const data = { data: 'data', copies: 1 } as const;

/** Reads what a stream has now. */
async function readAll(streams: Streams, name: string, onGap?: (gap: StreamGap) => void): Promise<StreamEvent[]> {
  const stream = await streams.open(name);
  const events: StreamEvent[] = [];
  const reading = stream.read({ untilNow: true, ...(onGap === undefined ? {} : { onGap }) });
  for await (const event of reading) events.push(event);
  return events;
}

describe('streams of a cluster', () => {
  it('are led by the node that defined them first, and are usable from every node', async () => {
    const cluster = new SimCluster(1, ['a', 'b', 'c']);
    await cluster.settle(Promise.all([cluster.start('a', data), cluster.start('b', data), cluster.start('c')]), 60_000);
    await cluster.pass(2000);
    const run = async (): Promise<void> => {
      const [a, b, c] = ['a', 'b', 'c'].map((name) => cluster.node(name).streams) as [Streams, Streams, Streams];
      const definition = { topics: ['/device/**'] };
      await a.define('readings', definition);
      const fromB = await b.define('readings', definition);
      const fromC = await c.define('readings', definition);
      assert.equal((await fromB.info()).home, 'a');
      await cluster.node('c').bus.publishConfirmed('/device/x/report', 1, { level: 'handled' });
      const receipts = await Promise.all([2, 3, 4].map((value) => fromC.append(value, { id: `${value}` })));
      assert.deepEqual(
        receipts.map(({ sequence }) => sequence),
        [2, 3, 4],
      );
      assert.deepEqual(
        (await readAll(c, 'readings')).map(({ value }) => value),
        [1, 2, 3, 4],
      );
      assert.deepEqual(
        (await b.list()).map(({ name, home: leader, available }) => ({ name, home: leader, available })),
        [{ name: 'readings', home: 'a', available: true }],
      );
    };
    await cluster.settle(run(), 60_000);
    for (const name of ['c', 'b', 'a']) await cluster.settle(cluster.stop(name), 60_000);
  });

  it('are unavailable while their leader is down, and show a gap afterwards', async () => {
    const cluster = new SimCluster(2, ['a', 'b']);
    await cluster.settle(Promise.all([cluster.start('a', data), cluster.start('b', data)]), 60_000);
    await cluster.pass(2000);
    const b = cluster.node('b');
    const stream = await cluster.settle(cluster.node('a').streams.define('log', { topics: ['/t'] }), 10_000);
    await cluster.settle(stream.append('before'), 10_000);
    const seen = await cluster.settle(b.streams.define('log', { topics: ['/t'] }), 10_000);
    cluster.failPower('a');
    await cluster.pass(60_000);
    await assert.rejects(cluster.settle(seen.append('lost'), 20_000), { code: 'unavailable' });
    b.bus.publish('/t', 'missed');
    await cluster.settle(cluster.start('a', data), 60_000);
    await cluster.pass(5000);
    await cluster.settle(seen.append('after'), 10_000);
    const gaps: StreamGap[] = [];
    const events = await cluster.settle(
      readAll(b.streams, 'log', (gap) => gaps.push(gap)),
      10_000,
    );
    assert.deepEqual(
      events.map(({ value }) => value),
      ['before', 'after'],
    );
    assert.ok(
      gaps.some(({ reason, sinceMs = 0, untilMs = 0 }) => reason === 'not-recorded' && untilMs - sinceMs > 50_000),
    );
    for (const name of ['b', 'a']) await cluster.settle(cluster.stop(name), 60_000);
  });

  it('share the work of a consumer between nodes, also when one of them dies @slow', async () => {
    const cluster = new SimCluster(3, ['a', 'b', 'c']);
    await cluster.settle(Promise.all([cluster.start('a', data), cluster.start('b'), cluster.start('c')]), 60_000);
    await cluster.pass(2000);
    const stream = await cluster.settle(cluster.node('a').streams.define('jobs'), 10_000);
    const handled = new Map<unknown, string[]>();
    for (const name of ['b', 'c']) {
      const jobs = await cluster.settle(cluster.node(name).streams.open('jobs'), 10_000);
      jobs.consumer('worker', { ackWaitMs: 2000 }).handle(async ({ value }) => {
        handled.set(value, [...(handled.get(value) ?? []), name]);
        if (name === 'b') await new Promise(() => undefined);
      });
    }
    await cluster.pass(1000);
    const jobs = Array.from({ length: 100 }, (_, job) => job);
    await cluster.settle(Promise.all(jobs.map((job) => stream.append(job, { key: `${job}` }))), 20_000);
    await cluster.pass(1000);
    assert.ok([...handled.values()].some((names) => names.includes('b')));
    cluster.kill('b', 'reset');
    await cluster.pass(30_000);
    const info = await cluster.settle(stream.consumer('worker').info(), 10_000);
    assert.deepEqual([info.position, info.inFlight], [101, 0]);
    assert.ok(jobs.every((job) => handled.get(job)?.includes('c') === true));
    for (const name of ['c', 'a']) await cluster.settle(cluster.stop(name), 60_000);
  });

  it('publish a scheduled event on time, also after a power failure', async () => {
    const cluster = new SimCluster(4, ['a']);
    const got: unknown[] = [];
    const listen = (): void => void cluster.node('a').bus.subscribe('/t', ({ value }) => void got.push(value));
    await cluster.settle(cluster.start('a', data), 60_000);
    listen();
    const at = cluster.simulator.wallMs();
    const { streams } = cluster.node('a');
    await cluster.settle(Promise.all([2, 1, 3].map((n) => streams.publishAt(at + n * 10_000, '/t', n))), 10_000);
    await cluster.pass(12_000);
    assert.deepEqual(got, [1]);
    cluster.failPower('a');
    await cluster.pass(10_000);
    await cluster.settle(cluster.start('a', data), 60_000);
    listen();
    await cluster.pass(20_000);
    assert.deepEqual(got.slice(-1), [3]);
    await assert.rejects(cluster.node('a').streams.publishAt(Number.NaN, '/t', 1), { code: 'invalid-options' });
    await cluster.settle(cluster.stop('a'), 60_000);
  });

  it('reject a scheduled event during shutdown, and set no new timer', async () => {
    const cluster = new SimCluster(4, ['a']);
    const errors: string[] = [];
    const logger = { ...silentLogger, error: (text: string) => void errors.push(text) };
    const { streams } = await cluster.settle(cluster.start('a', { ...data, logger }), 60_000);
    const at = cluster.simulator.wallMs() + 10_000;
    await cluster.settle(streams.define('s'));
    const giveMore = async (): Promise<void> => {
      for (;;) await streams.publishAt(at, '/t', 2);
    };
    await cluster.settle(Promise.all([assert.rejects(giveMore(), { code: 'stopped' }), cluster.node('a').stop()]));
    await cluster.pass(15_000);
    assert.deepEqual(errors, []);
  });
});
