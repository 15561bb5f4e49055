import assert from 'node:assert/strict';
import { of } from 'rxjs';
import { silentLogger } from '../../../src/base/logger.ts';
import { sleep } from '../../../src/base/time/waiting.ts';
import { type Attempt, Bucket } from '../../../src/features/idempotency/machine/bucket.ts';
import { toCanonicalString } from '../../../src/features/idempotency/canonical-string.ts';
import {
  cacheCalls,
  call,
  type CallContext,
  type CallOptions,
  ClusterError,
  defineError,
  defineService,
  type NodeOptions,
  notExecuted,
  oneWay,
} from '../../../src/index.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

const declined = defineError<{ left: number }>('declined');
const till = defineService('till', {
  version: '1.0.0',
  methods: {
    pay: call<unknown, unknown>(),
    set: call<unknown, unknown>({ idempotent: true }),
    note: oneWay<unknown>(),
  },
});

describe('a call with an idempotency key', () => {
  let cluster: SimCluster;
  let runs: number;
  let work: (context: CallContext) => unknown;
  const home = { data: 'data', registry: true, context: true };
  const handle = (_input: unknown, context: CallContext): unknown => ((runs += 1), work(context));
  const serve = (name: string) =>
    cluster.node(name).rpc.register(till, { pay: handle, set: handle, note: handle }, { keepAnswersMs: 600_000 });
  const client = () => cluster.node('home').rpc.client(till);
  const send = (node: string, options: CallOptions = {}, method: 'pay' | 'set' = 'pay', input: unknown = 5) =>
    client()[method](input, { node, idempotencyKey: 'k', timeoutMs: 60_000, ...options });
  const pay = (...input: Parameters<typeof send>) => cluster.settle(send(...input));
  const within = (meta: Record<string, string>, node = 'a') =>
    cluster.node('home').context.run({ meta }, () => pay(node));
  const reused = { code: 'invalid-value', details: { idempotency: 'reused' } };
  const slowly = () => sleep(cluster.node('home').parts.clock, 2000).then(() => runs);

  async function start(options: NodeOptions = home): Promise<void> {
    cluster = new SimCluster(1, ['home', 'a', 'b']);
    runs = 0;
    work = () => runs;
    await cluster.settle(cluster.start('home', options));
    for (const name of ['a', 'b']) {
      await cluster.settle(cluster.start(name));
      serve(name);
    }
    await cluster.pass(1000);
  }

  it('gets the first response from another instance, after a restart of all nodes, and until the key expires', async () => {
    await start();
    work = ({ idempotencyKey }) => of({ idempotencyKey, runs, at: new Date(5), bytes: Buffer.of(1) });
    const first = { idempotencyKey: 'k', runs: 1, at: new Date(5), bytes: Buffer.of(1) };
    assert.deepEqual([await pay('a'), await pay('b')], [first, first]);
    cluster.failPower('home', 'a', 'b');
    await cluster.settle(cluster.start('home', home));
    serve('home');
    await cluster.pass(580_000);
    assert.deepEqual(await pay('home'), first);
    await cluster.pass(20_000);
    assert.deepEqual(await pay('home'), { ...first, runs: 2 });
  });

  it('waits for the first call, even if its caller has timed out', async () => {
    await start();
    work = slowly;
    assert.deepEqual(await cluster.settle(Promise.all(['a', 'b', 'a', 'b'].map((name) => send(name)))), [1, 1, 1, 1]);
    await assert.rejects(pay('a', { idempotencyKey: 'late', timeoutMs: 500 }), { code: 'deadline-exceeded' });
    assert.equal(await pay('b', { idempotencyKey: 'late' }), 2);
  });

  it('gets the first error, and reruns an idempotent method unless the error is declared', async () => {
    await start();
    work = () => Promise.reject(new Error('broken'));
    for (const name of ['a', 'b']) {
      await assert.rejects(pay(name), { code: 'remote', message: '[remote] broken (at a)' });
    }
    await assert.rejects(pay('a', {}, 'set'), { code: 'remote' });
    work = () => Promise.reject(declined.create({ left: 2 }));
    const details = { code: 'declined', data: { left: 2 } };
    for (const name of ['a', 'b']) await assert.rejects(pay(name, {}, 'set'), { code: 'conflict', details });
    assert.equal(runs, 3);
  });

  it('is rejected for a class instance whose content cannot be compared', async () => {
    class Money {
      readonly #cents = 5;

      get cents(): number {
        return this.#cents;
      }
    }
    await start();
    serve('home');
    await assert.rejects(pay('home', {}, 'pay', { sum: new Money() }), { code: 'invalid-value', message: /Money/ });
    assert.equal(await pay('home', {}, 'pay', new URL('a:b')), 1);
    await assert.rejects(pay('home', {}, 'pay', new URL('a:c')), reused);
  });

  it('is rejected with a different input', async () => {
    await start();
    assert.deepEqual([await pay('a', {}, 'pay', { x: 1, y: 2 }), await pay('b', {}, 'pay', { y: 2, x: 1 })], [1, 1]);
    await assert.rejects(pay('b'), { code: 'invalid-value', ran: false, details: { idempotency: 'reused' } });
    const values = [
      1,
      '1',
      1n,
      [1],
      new Set([1]),
      new Date(1),
      Uint8Array.of(1),
      Int8Array.of(1),
      { 0: 1 },
      null,
      undefined,
    ];
    assert.equal(new Set(values.map((value) => toCanonicalString(value, String))).size, values.length);
  });

  it('does not collide with the key of another method or login, and does not propagate it with the headers', async () => {
    await start();
    assert.deepEqual(
      [await pay('a'), await pay('a', {}, 'set'), await pay('a', { headers: { 'scalebus-user': 'ann' } })],
      [1, 2, 3],
    );
    work = ({ method, headers, idempotencyKey }) =>
      method === 'pay' ? client().set(5, { headers }) : (idempotencyKey ?? 'none');
    assert.equal(await pay('a', { idempotencyKey: 'outer' }), 'none');
  });

  it('is rejected with different meta or headers, apart from the trace context', async () => {
    await start();
    assert.equal(await within({ tenantId: 'x' }), 1);
    await assert.rejects(within({ tenantId: 'y' }), reused);
    const as = (authorization: string, traceparent: string) =>
      pay('a', { idempotencyKey: 'h', headers: { authorization, traceparent } });
    assert.deepEqual([await as('ann', '1'), await as('ann', '2')], [2, 2]);
    await assert.rejects(as('bob', '1'), reused);
  });

  it('belongs to the scope that its service defines, and compares the whole meta without one', async () => {
    await start();
    const handlers = { pay: handle, set: handle, note: handle };
    cluster.node('home').rpc.register(till, handlers, { keyScope: ({ meta }) => meta['tenant'] });
    const at = (meta: Record<string, string>) => within(meta, 'home');
    assert.deepEqual(
      [await at({ tenant: 'x' }), await at({ tenant: 'y' }), await at({ tenant: 'x', id: '2' }), await at({ id: '3' })],
      [1, 2, 1, 3],
    );
    await assert.rejects(at({ id: '4' }), reused);
  });

  for (const context of [true, false]) {
    it(`lets its handler make nested calls after the caller has timed out, ${context ? 'with' : 'without'} contexts`, async () => {
      await start({ ...home, context });
      serve('home');
      work = async ({ method, signal }) => {
        await slowly();
        signal.throwIfAborted();
        return method === 'pay' ? client().set(5, { node: 'b' }) : 'done';
      };
      await assert.rejects(pay('home', { timeoutMs: 500 }), { code: 'deadline-exceeded' });
      assert.deepEqual([await pay('a'), runs], ['done', 2]);
    });
  }

  it('abandons a hanging handler after five minutes, and marks the stored error as replayed', async () => {
    await start();
    const signals: AbortSignal[] = [];
    work = ({ signal }) => new Promise(() => signals.push(signal));
    for (const method of ['pay', 'set'] as const) await assert.rejects(pay('a', { timeoutMs: 500 }, method));
    await cluster.pass(290_000);
    assert.deepEqual(
      signals.map(({ aborted }) => aborted),
      [false, false],
    );
    await cluster.pass(10_000);
    assert.deepEqual(
      signals.map(({ aborted }) => aborted),
      [true, true],
    );
    work = () => runs;
    await assert.rejects(pay('b'), { code: 'deadline-exceeded', details: { idempotency: 'replayed' } });
    assert.equal(await pay('b', {}, 'set'), 3);
  });

  it('aborts the signal of a handler without a caller when its node stops', async () => {
    await start();
    const signals: AbortSignal[] = [];
    work = ({ signal }) => new Promise(() => signals.push(signal));
    await assert.rejects(pay('a', { timeoutMs: 500 }));
    await cluster.settle(cluster.stop('a'));
    assert.equal(signals[0]?.reason.code, 'stopped');
  });

  it('is not served from a cache of the caller', async () => {
    await start({ ...home, rpc: { clientInterceptors: [cacheCalls({ methods: ['till/pay'], ttlMs: 60_000 })] } });
    assert.deepEqual([await pay('a'), await pay('a', { idempotencyKey: 'other' })], [1, 2]);
  });

  it('is rerun only for an idempotent method if the node dies in the handler', async () => {
    await start();
    work = () => new Promise(() => undefined);
    const first = Promise.allSettled([send('a'), send('a', {}, 'set')]);
    await cluster.until(() => runs === 2);
    cluster.kill('a', 'reset');
    await cluster.settle(first);
    work = () => runs;
    await assert.rejects(pay('b'), { code: 'remote', details: { idempotency: 'lost' } });
    assert.equal(await pay('b', {}, 'set'), 3);
  });

  it('stores its response when the registry is back', async () => {
    await start();
    work = () => (cluster.kill('home', 'reset'), runs);
    assert.equal(
      await cluster.settle(
        cluster.node('b').rpc.client(till).pay(5, { node: 'a', idempotencyKey: 'k', timeoutMs: 60_000 }),
      ),
      1,
    );
    await cluster.settle(cluster.start('home', home));
    await cluster.pass(30_000);
    assert.equal(await pay('b'), 1);
  });

  it('is not rerun if its response was too large to store', async () => {
    await start();
    work = () => 'x'.repeat(20_000);
    assert.equal(await pay('a'), 'x'.repeat(20_000));
    await assert.rejects(pay('b'), { code: 'too-large', details: { idempotency: 'not-kept' } });
  });

  it('is rejected without a registry, and where a key has no meaning', async () => {
    await start({});
    await assert.rejects(pay('a'), { code: 'unavailable', ran: false, message: /give the cluster a registry/ });
    const { rpc } = cluster.node('home');
    const wrong = { code: 'invalid-options' };
    for (const idempotencyKey of ['', 'x'.repeat(256)]) await assert.rejects(pay('a', { idempotencyKey }), wrong);
    await assert.rejects(client().note(5, { idempotencyKey: 'k' }), wrong);
    await assert.rejects(rpc.callAll(till, 'pay', 5, { idempotencyKey: 'k' }), wrong);
    assert.equal(runs, 0);
  });

  it('releases the key if its handler reports that it executed nothing', async () => {
    await start();
    work = () => Promise.reject(notExecuted(new ClusterError('no-responders', 'the bank restarts')));
    await assert.rejects(pay('a'), { code: 'no-responders', ran: false });
    // This one is retried by the caller's node.
    work = () => (runs === 2 ? Promise.reject(notExecuted(new Error('no connection'))) : runs);
    assert.deepEqual([await pay('b'), await pay('a')], [3, 3]);
  });

  it('keeps the key if its handler only rethrows that a nested call was not executed', async () => {
    await start();
    serve('home');
    const refusal = notExecuted(new ClusterError('no-responders', 'the bank restarts'));
    work = ({ method }) => (method === 'pay' ? client().set(5, { node: 'home' }) : Promise.reject(refusal));
    await assert.rejects(pay('home'), { code: 'no-responders', ran: true });
    await assert.rejects(pay('a'), { details: { idempotency: 'replayed' } });
  });

  it('evicts the oldest key of a full bucket, with a warning', async () => {
    const warnings: string[] = [];
    await start({ ...home, logger: { ...silentLogger, warn: (text: string) => void warnings.push(text) } });
    serve('home');
    const { registry } = cluster.node('home');
    const listKeys = async () =>
      (await cluster.settle(registry.list('/scalebus/idempotency'))).entries.map(({ path }) => path);
    // It leaves only the key of its bucket behind.
    work = () => Promise.reject(notExecuted(declined.create({ left: 0 })));
    await assert.rejects(pay('home'), declined.is);
    const [bucket] = await listKeys();
    const [older, newer] = [`${bucket}/z`, `${bucket}/a`];
    for (const path of [older, newer]) await cluster.settle(registry.put(path, createRecord(Number.MAX_SAFE_INTEGER)));
    work = () => runs;
    assert.deepEqual([await pay('home'), await pay('a')], [2, 2]);
    const keys = await listKeys();
    assert.deepEqual([keys.includes(older), keys.includes(newer)], [false, true]);
    assert.equal(warnings.filter((text) => text.includes('evicts the oldest')).length, 1);
  });

  it('deletes expired keys before it evicts any, and evicts none whose handler runs', () => {
    const entries = ['/b/1', '/b/2'].map((path) => ({ path, value: createRecord(10), revision: 1, created: 1 }));
    const claims = entries.map(({ path }) => ({
      path: `${path}/claim`,
      value: 'a',
      revision: 1,
      created: 1,
      session: 's',
    }));
    const attempt: Attempt = { path: '/b/3', id: 'id', input: 'i', idempotent: false, keepMs: 10 };
    const [running, expired] = [new Bucket('/b', [...entries, ...claims], 9), new Bucket('/b', entries, 10)];
    assert.deepEqual([running.decide(attempt).kind, expired.decide(attempt).kind], ['full', 'run']);
    assert.deepEqual([running.listEvicted(attempt), expired.listEvicted(attempt)], [[], []]);
    assert.equal(new Bucket('/b', entries, 9).decide({ ...attempt, path: '/b/1' }).kind, 'value');
    const deletes = expired.begin(attempt, 'session', 'a').writes.filter(({ type }) => type === 'delete');
    assert.deepEqual(
      deletes.map(({ path }) => path),
      ['/b/1', '/b/2'],
    );
  });
});

/** Two of them fill a bucket. */
function createRecord(untilMs: number): string {
  return JSON.stringify({ format: 1, input: 'i', untilMs, outcome: { kind: 'value', text: 'x'.repeat(16_384) } });
}
