import assert from 'node:assert/strict';
import { cacheCalls, call, ClusterError, defineService, fallbackCalls, limitCalls } from '../../../../src/index.ts';
import type { RpcOptions } from '../../../../src/cluster/rpc/rpc-options.ts';
import { SimCluster } from '../../../../src/testing/index.ts';

const shop = defineService('shop', { version: '1.0.0', methods: { echo: call<unknown, unknown>(), other: call() } });
const methods = ['shop/echo'];
let cluster: SimCluster;
let runs = 0;
const now = (): number => cluster.node('client').parts.clock.now();

async function start(rpc: RpcOptions) {
  cluster = new SimCluster(1, ['server', 'client']);
  await cluster.startAll({ rpc });
  runs = 0;
  cluster.node('server').rpc.register(shop, {
    echo(input) {
      runs += 1;
      if (input === 'wrong') throw new ClusterError('not-found', 'no such item');
      return input;
    },
    other: () => void (runs += 1),
  });
  await cluster.pass(100);
  const client = cluster.node('client').rpc.client(shop);
  return { client, echo: (input: unknown, user = '') => cluster.settle(client.echo(input, { headers: { user } })) };
}

describe('cacheCalls', () => {
  it('shares one call, returns copies, and calls again after the TTL', async () => {
    const cache = cacheCalls({ methods, ttlMs: 1000, now });
    const { client } = await start({ clientInterceptors: [cache] });
    const ask = (): Promise<unknown> => client.echo(Uint8Array.of(1));
    for (const answer of await cluster.settle(Promise.all([ask(), ask()]))) (answer as Uint8Array).fill(9);
    assert.deepEqual([...((await ask()) as Uint8Array)], [1]);
    assert.deepEqual([runs, cache.stats().hits], [1, 2]);
    await cluster.pass(1000);
    await cluster.settle(ask());
    assert.equal(runs, 2);
  });

  it('separates inputs and users, and caches neither errors nor other methods', async () => {
    const { client, echo } = await start({ clientInterceptors: [cacheCalls({ methods, ttlMs: 60_000, now })] });
    for (const expected of [9, 11]) {
      for (const input of [1, '1', { a: 1 }, { b: 1 }, new Map([['a', 1]]), undefined]) {
        assert.deepEqual(await echo(input), input);
      }
      await echo(1, 'ada');
      await assert.rejects(echo('wrong'), { code: 'not-found' });
      await cluster.settle(client.other());
      assert.equal(runs, expected);
    }
  });

  it('does not fail a waiting caller when the first caller cancels', async () => {
    const { client } = await start({ clientInterceptors: [cacheCalls({ methods, ttlMs: 1000, now })] });
    const controller = new AbortController();
    const first = assert.rejects(client.echo(1, { signal: controller.signal }), { code: 'cancelled' });
    const second = client.echo(1);
    controller.abort();
    assert.equal(await cluster.settle(second), 1);
    await first;
  });

  it('stays within its memory limit, and drops a response that was requested before clear()', async () => {
    const cache = cacheCalls({ methods, ttlMs: 60_000, bytesMax: 5000, now });
    const { client, echo } = await start({ clientInterceptors: [cache] });
    for (let input = 0; input < 100; input += 1) await echo(input);
    await echo('x'.repeat(6000));
    await echo(99);
    assert.equal(runs, 101);
    assert.ok(cache.stats().bytes <= 5000);
    const running = client.echo('old');
    cache.clear();
    await cluster.settle(running);
    assert.equal(cache.stats().bytes, 0);
  });
});

describe('limitCalls', () => {
  const by = ({ headers }: { headers: Readonly<Record<string, string>> }): string => headers['user'] ?? '';

  it('accepts a burst for each key, and the next call after the retryAfterMs of the error', async () => {
    const { client, echo } = await start({
      serverInterceptors: [limitCalls({ methods, perSecond: 1, burst: 2, by, now })],
    });
    for (const user of ['ada', 'ada', 'bob']) await echo(1, user);
    const error = (await echo(1, 'ada').catch((cause: unknown) => cause)) as ClusterError;
    assert.deepEqual([error.code, runs], ['overloaded', 3]);
    await cluster.settle(client.other(undefined, { headers: { user: 'ada' } }));
    await cluster.pass((error.details as { retryAfterMs: number }).retryAfterMs);
    await echo(1, 'ada');
    await assert.rejects(echo(1, 'ada'), { code: 'overloaded' });
  });

  it('does not let one refused user open the circuit breaker for others', async () => {
    const { echo } = await start({ serverInterceptors: [limitCalls({ methods, perSecond: 0.1, by, now })] });
    await echo(1, 'ada');
    for (let count = 0; count < 50; count += 1) await assert.rejects(echo(1, 'ada'), { code: 'overloaded' });
    assert.equal(await echo(2, 'bob'), 2);
  });

  it('gives excess keys one shared limit, and evicts idle keys', async () => {
    const { echo } = await start({ serverInterceptors: [limitCalls({ methods, perSecond: 1, keysMax: 2, by, now })] });
    for (const round of [1, 2]) {
      for (const user of 'abc') await echo(1, `${user}${round}`);
      await assert.rejects(echo(1, 'd'), { code: 'overloaded' });
      await cluster.pass(2000);
    }
  });
});

describe('fallbackCalls', () => {
  it('responds during an outage, but not for handler errors or other methods', async () => {
    const { client, echo } = await start({
      clientInterceptors: [fallbackCalls({ methods, answer: (_error, { input }) => [input] })],
    });
    assert.equal(await echo(1), 1);
    await assert.rejects(echo('wrong'), { code: 'not-found' });
    cluster.kill('server', 'silent');
    assert.deepEqual(await echo(1), [1]);
    await assert.rejects(cluster.settle(client.other()), ClusterError);
  });
});

describe('the built-in interceptors', () => {
  it('reject invalid options', () => {
    assert.throws(() => cacheCalls({ methods: ['shop.echo'], ttlMs: 1 }), /shop\/price/);
    assert.throws(() => limitCalls({ methods, perSecond: 0 }), /perSecond/);
    assert.throws(() => fallbackCalls({ methods, answer: () => 1, codes: ['timeout' as 'gap'] }), /codes/);
  });
});
