import assert from 'node:assert/strict';
import { firstValueFrom, from } from 'rxjs';
import { type LogFields, silentLogger } from '../../../../src/base/logger.ts';
import { sleep } from '../../../../src/base/time/waiting.ts';
import { healthOf } from '../../../../src/host/node-health.ts';
import type { NodeOptions } from '../../../../src/index.ts';
import type { EventStream } from '../../../../src/state/streams/api.ts';
import { SimCluster, withReplication } from '../../../../src/testing/sim-cluster.ts';

const data = { data: 'data', copies: 1 } as const;
const names = ['a', 'b', 'c'];
let cluster: SimCluster;

const open = (node: string, name = 'orders'): Promise<EventStream> =>
  cluster.settle(cluster.node(node).streams.open(name));

async function read(stream: EventStream): Promise<unknown[]> {
  const values: unknown[] = [];
  for await (const { value } of stream.read({ untilNow: true })) values.push(value);
  return values;
}

/** Starts a worker again whenever the order `bad` has killed it, until all orders are settled. A good order takes 600 ms. */
async function supervise(node: string, options: NodeOptions, attempts: number, killMs: number) {
  const badAttempts: unknown[] = [];
  const handled = new Set<unknown>();
  for (let life = 0; life < 10; life += 1) {
    if (!cluster.running.includes(node)) await cluster.settle(cluster.start(node, options));
    const { clock } = cluster.network.machine(node);
    const consumer = (await open(node)).consumer('billing', { retry: { attempts } });
    consumer.handle(async ({ value, attempt }) => {
      if (!cluster.running.includes(node)) return;
      if (value === 'bad') badAttempts.push(attempt);
      const waitMs = value === 'bad' ? killMs : 600;
      if (waitMs > 0) await sleep(clock, waitMs);
      if (value === 'bad') cluster.kill(node, 'reset');
      else handled.add(value);
    });
    await cluster.simulator.runUntil(() => !cluster.running.includes(node), 30_000);
    if (cluster.running.includes(node)) break;
  }
  return {
    badAttempts,
    handled: handled.size,
    dead: await cluster.settle(read(await open('a', 'orders.dead.billing'))),
  };
}

describe('a consumer', () => {
  beforeEach(() => void (cluster = new SimCluster(1, names)));
  afterEach(() => {
    for (const name of cluster.running) cluster.kill(name, 'reset');
  });

  for (const [node, attempts, killMs, badAttempts] of [
    ['b', 3, 200, [1, 2, 3]],
    ['b', 5, 200, [1, 2, 3, 4, 5]],
    ['b', 1, 200, [1, 1]],
    ['a', 3, 200, [1, 2, 3]],
    ['a', 3, 0, [1, 2, 3]],
    ['a', 1, 200, [1, 1]],
  ] as const) {
    const where = node === 'a' ? 'its leader' : 'its worker';
    it(`with ${attempts} attempts dead-letters only the event that kills ${where} after ${killMs} ms`, async () => {
      const causes: unknown[] = [];
      const warn = (text: string, fields?: LogFields): void => {
        if (text.includes('dead-letter')) causes.push(fields?.['cause']);
      };
      const leader = { ...data, logger: { ...silentLogger, warn } };
      await cluster.settle(cluster.start('a', leader));
      const orders = await cluster.settle(cluster.node('a').streams.define('orders'));
      for (const value of [1, 2, 3, 'bad', 4, 5]) await cluster.settle(orders.append(value, { key: `${value}` }));
      const result = await supervise(node, node === 'a' ? leader : {}, attempts, killMs);
      assert.deepEqual(result, { badAttempts, handled: 5, dead: ['bad'] });
      const letters = (await open('a', 'orders.dead.billing')).read({ untilNow: true });
      const { headers } = await cluster.settle(firstValueFrom(from(letters)));
      assert.equal(headers['dead-letter-reason'], node === 'a' ? 'it failed too often' : 'its consumer left');
      assert.match(causes.join(), /crashed/);
    });
  }

  for (const node of ['a', 'b']) {
    for (const attempts of [1, 2, 3]) {
      it(`with ${attempts} attempts keeps its events when another consumer kills their process ${node}`, async () => {
        await cluster.settle(cluster.start('a', data));
        for (const [name, value] of [
          ['orders', 'bad'],
          ['mails', 'good'],
        ] as const) {
          await cluster.settle((await cluster.settle(cluster.node('a').streams.define(name))).append(value));
        }
        const handled: unknown[] = [];
        do {
          if (!cluster.running.includes(node)) await cluster.settle(cluster.start(node, node === 'a' ? data : {}));
          const { clock } = cluster.network.machine(node);
          const [orders, mails] = [await open(node), await open(node, 'mails')];
          orders.consumer('billing', { retry: { attempts: 4 } }).handle(async () => {
            await sleep(clock, 200);
            cluster.kill(node, 'reset');
          });
          mails.consumer('mailer', { retry: { attempts } }).handle(async ({ value }) => {
            await sleep(clock, 600);
            handled.push(value);
          });
          await cluster.simulator.runUntil(() => !cluster.running.includes(node), 30_000);
        } while (!cluster.running.includes(node));
        assert.deepEqual(handled, ['good']);
        assert.deepEqual(await cluster.settle(read(await open('a', 'orders.dead.billing'))), ['bad']);
      });
    }
  }

  it('uses no attempt while it waits for an event that runs in isolation, and waits at most 30 seconds', async () => {
    await cluster.settle(cluster.start('a', data));
    const orders = await cluster.settle(cluster.node('a').streams.define('orders'));
    await cluster.settle(orders.append('slow', { topic: '/slow' }));
    const slow = orders.consumer('slow', { topics: '/slow', ackWait: '1h', retry: { attempts: 2 } });
    const events = slow[Symbol.asyncIterator]();
    await cluster.settle(events.next());
    await events.return?.();
    await cluster.settle(slow[Symbol.asyncIterator]().next());
    const seen: unknown[] = [];
    const quick = orders.consumer('quick', { topics: '/quick', ackWait: '1s', retry: { attempts: 1 } });
    quick.handle(({ attempt }) => seen.push(attempt));
    await cluster.settle(orders.append('quick', { topic: '/quick' }));
    await cluster.pass(25_000);
    assert.equal(seen.length, 0);
    await cluster.pass(10_000);
    assert.deepEqual([seen, (await cluster.settle(quick.info())).deadLettered], [[1], 0]);
  });

  it('does not hold back other consumers for an event that has attempts left', async () => {
    await cluster.settle(cluster.start('a', data));
    const orders = await cluster.settle(cluster.node('a').streams.define('orders'));
    await cluster.settle(orders.append('slow', { topic: '/slow' }));
    const slow = orders.consumer('slow', { topics: '/slow', retry: { attempts: 4 } });
    for (let crash = 0; crash < 2; crash += 1) {
      const events = slow[Symbol.asyncIterator]();
      await cluster.settle(events.next());
      await events.return?.();
    }
    await cluster.settle(slow[Symbol.asyncIterator]().next());
    const seen: unknown[] = [];
    orders.consumer('quick', { topics: '/quick' }).handle(({ value }) => seen.push(value));
    await cluster.settle(orders.append('quick', { topic: '/quick' }));
    await cluster.pass(500);
    assert.deepEqual(seen, ['quick']);
  });

  it('gets events that must run in isolation back to back', async () => {
    await cluster.settle(cluster.start('a', data));
    const orders = await cluster.settle(cluster.node('a').streams.define('orders'));
    for (const key of ['1', '2', '3']) await cluster.settle(orders.append(key, { key }));
    const consumer = orders.consumer('billing', { retry: { attempts: 2 } });
    const events = consumer[Symbol.asyncIterator]();
    for (let count = 0; count < 3; count += 1) await cluster.settle(events.next());
    await events.return?.();
    const seen: unknown[] = [];
    consumer.handle(({ value }) => seen.push(value));
    await cluster.pass(500);
    assert.deepEqual(seen, ['1', '2', '3']);
  });

  it('raises a warning while its dead-letter stream is unavailable', async () => {
    for (const name of ['a', 'b']) await cluster.settle(cluster.start(name, data));
    await cluster.settle(cluster.node('b').streams.define('failed'));
    const orders = await cluster.settle(cluster.node('a').streams.define('orders'));
    await cluster.settle(cluster.stop('b'));
    orders.consumer('billing', { deadLetter: 'failed', retry: { attempts: 1 } }).handle(() => assert.fail());
    await cluster.settle(orders.append('bad'));
    const concerns = healthOf(cluster.node('a'));
    const isRaised = () =>
      concerns.listRaisedWarnings().some(({ subject }) => subject.startsWith('dead letters of consumer billing'));
    await cluster.until(isRaised);
    await cluster.settle(cluster.start('b', data));
    await cluster.until(() => !isRaised());
    assert.deepEqual(await cluster.settle(read(await open('a', 'failed'))), ['bad']);
  });

  it('keeps the delay of `later` across an update, a restart and a failover', async () => {
    await cluster.settle(Promise.all(names.map((name) => cluster.start(name, withReplication(names)))));
    await cluster.pass(3000);
    await cluster.settle(cluster.node('a').streams.define('orders'));
    const orders = await open('c');
    const times: number[] = [];
    const consume = async (): Promise<void> => {
      for await (const event of orders.consumer('mailer')) {
        if (times.push(cluster.simulator.now()) === 2) {
          assert.equal(event.attempt, 2);
          return;
        }
        await event.later('2m');
      }
    };
    const consumed = consume();
    await cluster.settle(orders.append('remind'));
    await cluster.pass(2000);
    await cluster.settle(cluster.node('a').streams.update('orders', { retention: { age: '7d' } }));
    await cluster.pass(2000);
    await cluster.settle(cluster.stop('a'));
    await cluster.settle(cluster.start('a', withReplication(names)));
    await cluster.pass(15_000);
    const { home: leader } = await cluster.settle(orders.info());
    assert.notEqual(leader, 'c');
    cluster.kill(leader, 'reset');
    await cluster.settle(consumed, 180_000);
    const [firstMs = 0, secondMs = 0] = times;
    assert.equal(Math.round((secondMs - firstMs) / 1000), 120);
  });
});
