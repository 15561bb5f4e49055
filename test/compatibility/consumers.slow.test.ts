/** Streams and consumers whose leader and workers are of the release 98126cf8 and of today. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ClusterNode, Delivery, StreamConsumer } from '../../src/index.ts';
import { eventually } from '../integration/process-fixture.ts';
import { joinTimeoutMs } from '../patient-join.ts';
import { todayFolder } from './history.ts';
import { buildRelease, needRelease } from './old-release.ts';
import { loadPackage, loadSources, type Product, quiet } from './product.ts';

type Version = 'old' | 'today';

/** Takes events as one member, which then leaves without settling them, as in a crash. */
async function abandon(consumer: StreamConsumer, count: number): Promise<unknown[]> {
  const taken: unknown[] = [];
  for await (const { value, attempt } of consumer) if (taken.push([value, attempt]) === count) break;
  return taken;
}

async function settleNext(consumer: StreamConsumer, settle: (event: Delivery) => Promise<void>): Promise<unknown> {
  const events = consumer[Symbol.asyncIterator]();
  const next = await events.next();
  assert.ok(next.done !== true);
  await settle(next.value);
  await events.return?.();
  return [next.value.value, next.value.attempt];
}

for (const [leaderVersion, workerVersion] of [
  ['today', 'old'],
  ['old', 'today'],
] as const) {
  describe(`a stream with the leader ${leaderVersion} and the worker ${workerVersion}`, function mixedConsumers() {
    this.timeout(180_000);
    const common = { port: 0, joinTimeoutMs, logger: quiet, label: `consumers-${process.pid}` };
    let products: Record<Version, Product>;
    let data: string;
    let leader: ClusterNode;
    let worker: ClusterNode;

    const restartLeader = async (version: Version): Promise<void> => {
      await leader.stop();
      leader = products[version].createNode({ ...common, name: 'home', seeds: [worker.address], data });
      await leader.start();
    };

    beforeEach(async function start() {
      needRelease(this, '98126cf8');
      products = { old: await loadPackage(buildRelease('98126cf8')), today: await loadSources(todayFolder) };
      data = mkdtempSync(join(tmpdir(), 'scalebus-consumers-'));
      leader = products[leaderVersion].createNode({ ...common, name: 'home', seeds: [], data });
      await leader.start();
      await leader.streams.define('orders', { retention: { age: '7d' } });
      worker = products[workerVersion].createNode({ ...common, name: 'worker', seeds: [leader.address] });
      await worker.start();
    });
    afterEach(async () => {
      await worker.stop();
      await leader.stop();
      rmSync(data, { recursive: true });
    });

    it('can be defined by both, but only the current version can extend its retention', async () => {
      const [today, old] = leaderVersion === 'today' ? [leader, worker] : [worker, leader];
      await worker.streams.define('orders', { retention: { age: '7d' } });
      await assert.rejects(old.streams.define('orders', { retention: { age: '30d' } }), { code: 'incompatible' });
      for (const age of ['30d', '1d'] as const) {
        const stream = await today.streams.define('orders', { retention: { age } });
        assert.deepEqual((await stream.info()).definition, { retention: { ageMs: 30 * 86_400_000 } });
      }
    });

    it('dead-letters an event whose worker is lost on every attempt', async () => {
      const orders = await worker.streams.open('orders');
      await orders.append('bad');
      const consumer = orders.consumer('billing', { retry: { attempts: 3 } });
      for (const attempt of [1, 2, 3]) assert.deepEqual(await abandon(consumer, 1), [['bad', attempt]]);
      await orders.append('good');
      assert.deepEqual(await settleNext(consumer, (event) => event.done()), ['good', 1]);
      assert.equal((await consumer.info()).deadLettered, 1);
    });

    it('retains paused and crashed events while its leader is upgraded and downgraded', async () => {
      const orders = await worker.streams.open('orders');
      const consumer = orders.consumer('billing', { topics: '/a' });
      await orders.append('paused', { topic: '/a', key: '1' });
      assert.deepEqual(await settleNext(consumer, (event) => event.later(3_600_000)), ['paused', 1]);
      await orders.append('crashed', { topic: '/a', key: '2' });
      for (const attempt of [1, 2]) assert.deepEqual(await abandon(consumer, 1), [['crashed', attempt]]);
      await restartLeader(workerVersion);
      // 98126cf8 neither stores nor reads a pause.
      assert.deepEqual(await settleNext(consumer, (event) => event.done()), ['paused', 2]);
      await restartLeader(leaderVersion);
      const seen: unknown[] = [];
      const stop = consumer.handle(({ value }) => seen.push(value));
      await eventually('the other event comes', () => seen.length > 0);
      await stop();
      assert.deepEqual([seen, (await consumer.info()).pending], [['crashed'], 0]);
    });
  });
}
