import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { concatMap, from, lastValueFrom } from 'rxjs';
import { sleep } from '../../src/base/time/waiting.ts';
import { type ClusterNode, startRules } from '../../src/index.ts';
import type { Delivery } from '../../src/state/streams/api.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';
import { settleLoading } from '../settle-loading.ts';

describe('draining the work outside of handlers', () => {
  let cluster: SimCluster;
  let leader: ClusterNode;
  let worker: ClusterNode;
  const pause = (ms: number): Promise<void> => sleep(leader.parts.clock, ms);

  beforeEach(async () => {
    cluster = new SimCluster(1, ['home', 'worker']);
    leader = await cluster.settle(cluster.start('home', { data: '/data', registry: true }));
    worker = await cluster.settle(cluster.start('worker', { drainMs: 30_000 }));
  });

  afterEach(() => {
    for (const name of cluster.running) cluster.kill(name, 'reset');
  });

  it('lets a loop over a consumer finish its event, and then ends the loop', async () => {
    const orders = await cluster.settle(leader.streams.define('orders'));
    await cluster.settle(Promise.all([orders.append(1), orders.append(2)]));
    const steps: unknown[] = [];
    const loop = (async () => {
      for await (const delivery of (await worker.streams.open('orders')).consumer('billing')) {
        steps.push(delivery.value);
        await pause(4000);
        await delivery.done();
      }
      steps.push('ended');
    })();
    await cluster.until(() => steps.length > 0);
    await cluster.settle(Promise.all([cluster.stop('worker'), loop]));
    orders.consumer('billing').handle(({ value }) => void steps.push(value));
    await cluster.until(() => steps.length > 2);
    assert.deepEqual(steps, [1, 'ended', 2]);
  });

  for (const [workMs, expected] of [
    [2000, [1, 'stopped', 2]],
    [20_000, [1, 'stopped', 1, 2]],
  ] as const) {
    it(`lets the leader of a stream wait a short time for a handler of ${workMs} ms on another node`, async () => {
      const orders = await cluster.settle(leader.streams.define('orders'));
      await cluster.settle(Promise.all([orders.append(1), orders.append(2)]));
      const steps: unknown[] = [];
      (await cluster.settle(worker.streams.open('orders'))).consumer('billing').handle(async ({ value }) => {
        if (steps.push(value) === 1) await sleep(cluster.simulator, workMs);
      });
      await cluster.until(() => steps.length > 0);
      await cluster.settle(cluster.stop('home'), Math.min(workMs, 3000) + 500);
      steps.push('stopped');
      await cluster.settle(cluster.start('home', { data: '/data', registry: true }));
      await cluster.until(() => steps.includes(2));
      assert.deepEqual(steps, expected);
    });
  }

  it('lets the leader of a stream wait for a remote handler even if its own handlers used up the drain time', async () => {
    const orders = await cluster.settle(leader.streams.define('orders'));
    const attempts: unknown[] = [];
    (await cluster.settle(worker.streams.open('orders'))).consumer('billing').handle(async ({ attempt }) => {
      attempts.push(attempt);
      await sleep(cluster.simulator, 1000);
    });
    leader.bus.subscribe('/slow', () => sleep(cluster.simulator, 4900));
    leader.bus.publish('/slow', 1);
    const stopped = cluster.stop('home');
    await cluster.pass(4500);
    await cluster.settle(Promise.all([orders.append(1), stopped]));
    await cluster.settle(cluster.start('home', { data: '/data', registry: true }));
    await cluster.pass(10_000);
    assert.deepEqual(attempts, [1]);
  });

  it("lets a consumer's Observable settle the events that it has received, and leaves later ones to others", async () => {
    const orders = await cluster.settle(leader.streams.define('orders'));
    await cluster.settle(Promise.all([orders.append(1, { key: 'a' }), orders.append(2, { key: 'b' })]));
    const steps: unknown[] = [];
    const work = concatMap(async (delivery: Delivery) => {
      await pause(2000);
      await delivery.done();
      steps.push(delivery.value);
    });
    const consumer = (await cluster.settle(worker.streams.open('orders'))).consumer('billing');
    const reading = lastValueFrom(from(consumer).pipe(work));
    await cluster.pass(500);
    await cluster.settle(Promise.all([cluster.stop('worker'), reading, pause(100).then(() => orders.append(3))]));
    orders.consumer('billing').handle(({ value, attempt }) => void steps.push([value, attempt]));
    await cluster.until(() => steps.length > 2);
    assert.deepEqual(steps, [1, 2, [3, 1]]);
  });

  it('does not wait for a loop that has acknowledged its events cumulatively', async () => {
    const orders = await cluster.settle(leader.streams.define('orders'));
    await cluster.settle(Promise.all([orders.append(1, { key: 'a' }), orders.append(2, { key: 'b' })]));
    const loop = (async () => {
      const own = await worker.streams.open('orders');
      for await (const { value, sequence } of own.consumer('billing')) {
        if (value !== 2) continue;
        await own.consumer('billing').acknowledge(sequence);
        await worker.stop();
      }
    })();
    await cluster.until(() => worker.state === 'stopped', 2000);
    await loop;
  });

  it('does not wait for an event that a loop has skipped and the leader has reclaimed', async () => {
    const orders = await cluster.settle(leader.streams.define('orders'));
    await cluster.settle(orders.append(1));
    const options = { ackWaitMs: 2000 };
    const seen: unknown[] = [];
    const loop = (async () => {
      for await (const { value } of (await worker.streams.open('orders')).consumer('billing', options)) {
        seen.push(value);
      }
    })();
    await cluster.until(() => seen.length > 0);
    let isDone = false;
    orders.consumer('billing', options).handle(() => void (isDone = true));
    await cluster.until(() => isDone, 60_000);
    await cluster.pass(3000);
    await cluster.settle(Promise.all([cluster.stop('worker'), loop]), 2000);
    assert.equal(worker.state, 'stopped');
  });

  it('does not wait for a loop that has settled its event', async () => {
    await cluster.settle(leader.streams.define('orders').then((orders) => orders.append(1)));
    const loop = (async () => {
      for await (const delivery of (await worker.streams.open('orders')).consumer('billing')) {
        await delivery.done();
        await worker.stop();
      }
    })();
    await cluster.until(() => worker.state === 'stopped', 2000);
    await loop;
  });

  it('keeps a lock for a short time, and notifies its holder before another node gets it', async () => {
    const steps: string[] = [];
    const [short, long] = await cluster.settle(Promise.all([worker.registry.lock('a'), worker.registry.lock('b')]));
    long.lost.addEventListener('abort', () => steps.push('b lost'));
    const taken = ['a', 'b'].map((name) => leader.registry.lock(name).then(() => steps.push(`${name} taken`)));
    const working = pause(2000).then(() => (steps.push('a released'), short.release()));
    await cluster.settle(Promise.all([cluster.stop('worker'), working, ...taken]));
    assert.deepEqual(steps, ['a released', 'a taken', 'b lost', 'b taken']);
  });

  it('delivers events to a rule that the program started until the handlers have finished', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'scalebus-drain-'));
    const file = join(folder, 'rules.yaml');
    writeFileSync(file, 'name: echo\nfrom: /in\nto: /out\n');
    await settleLoading(cluster.simulator, startRules(worker, [file])).finally(() =>
      rmSync(folder, { recursive: true }),
    );
    worker.bus.subscribe('/slow', () => pause(4000));
    let echoes = 0;
    leader.bus.subscribe('/out', () => void (echoes += 1));
    await cluster.pass(3000);
    worker.bus.publish('/slow', 1);
    void worker.stop();
    await cluster.pass(1000);
    leader.bus.publish('/in', 1);
    await cluster.until(() => echoes === 1, 1000);
  });
});
