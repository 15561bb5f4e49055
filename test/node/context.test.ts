import assert from 'node:assert/strict';
import { AsyncLocalStorage } from 'node:async_hooks';
import { once } from 'node:events';
import { type Context, context, type ContextManager, propagation, ROOT_CONTEXT } from '@opentelemetry/api';
import { defer, firstValueFrom, from, of } from 'rxjs';
import { withoutSystemHeaders } from '../../src/cluster/access/system-names.ts';
import { metaHeader } from '../../src/cluster/rpc/context-meta.ts';
import { sleep } from '../../src/base/time/waiting.ts';
import { hostOf } from '../../src/host/host-of.ts';
import {
  type BusEvent,
  cacheCalls,
  call,
  ClusterError,
  type ClusterNode,
  defineObject,
  defineService,
  fromCredit,
  type NodeOptions,
  stream,
  withOverflow,
} from '../../src/index.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';
import { recoverReport } from '../../src/cluster/bus/unconfirmed.ts';

const outer = defineService('outer', { version: '1.0.0', methods: { run: call<void, unknown>() } });
const inner = defineService('inner', { version: '1.0.0', methods: { run: call<void, unknown>() } });
const acme = { meta: { tenant: 'acme' } };
const tenantOf = (node: ClusterNode): string => node.context.current()?.meta['tenant'] ?? 'nobody';

describe('the context', () => {
  let cluster: SimCluster;
  let one: ClusterNode;
  let two: ClusterNode;

  async function start(options: NodeOptions = { context: true }, ofTwo = options): Promise<void> {
    cluster = new SimCluster(1, ['one', 'two']);
    one = await cluster.settle(cluster.start('one', { data: 'data', registry: true, ...options }));
    two = await cluster.settle(cluster.start('two', ofTwo));
  }

  /** Calls `handle` on node one, from node two. */
  async function serve(handle: () => unknown): Promise<(options?: { signal: AbortSignal }) => Promise<unknown>> {
    one.rpc.register(outer, { run: handle });
    await cluster.pass(500);
    return (options) => two.rpc.client(outer).run(undefined, options);
  }

  it('is off without the option, and says how to switch it on', async () => {
    await start({});
    assert.equal(await cluster.settle((await serve(() => one.context.current() === undefined))()), true);
    assert.throws(() => one.context.run(acme, String), /pass the option context to createNode/);
  });

  it('merges, removes and limits meta', async () => {
    await start();
    const { context: contexts } = one;
    const meta = contexts.run({ meta: { a: '1', b: '2' } }, () =>
      contexts.run({ meta: { a: undefined, c: '3' } }, () => contexts.current()?.meta),
    );
    assert.deepEqual(meta, { b: '2', c: '3' });
    assert.throws(() => contexts.run({ meta: { a: 'x'.repeat(2048) } }, String), { code: 'too-large' });
    assert.throws(() => contexts.run({ meta: JSON.parse('{"a":1}') }, String), { code: 'invalid-options' });
  });

  it('cancels a nested call with its outer call, unless it is detached', async () => {
    await start();
    const signals: AbortSignal[] = [];
    two.rpc.register(inner, { run: (_input, { signal }) => (signals.push(signal), once(signal, 'abort')) });
    const nested = (): Promise<unknown> => one.rpc.client(inner).run();
    const send = await serve(() => Promise.all([nested(), one.context.run({ detached: true }, nested)]));
    const abort = new AbortController();
    const cancelled = assert.rejects(send({ signal: abort.signal }), { code: 'cancelled' });
    await cluster.until(() => signals.length === 2, 1000);
    abort.abort();
    await cluster.pass(500);
    await cancelled;
    assert.deepEqual(
      signals.map(({ aborted }) => aborted),
      [true, false],
    );
  });

  it('keeps meta, but no deadline, for work that outlives its handler', async () => {
    await start();
    two.rpc.register(inner, { run: () => tenantOf(two) });
    let late: Promise<unknown> = Promise.resolve();
    const send = await serve(
      () => void (late = sleep(one.parts.clock, 20_000).then(() => one.rpc.client(inner).run())),
    );
    await cluster.settle(two.context.run(acme, send));
    assert.equal(await cluster.settle(late), 'acme');
  });

  it('reaches the code of each kind of source', async () => {
    await start();
    const many = stream<void, string>();
    const methods = { generator: many, observable: many, lossy: many, credit: many, forwarded: many };
    const sources = defineService('sources', { version: '1.0.0', methods });
    const observable = defer(() => of(tenantOf(one)));
    one.bus.respond('/many', async function* () {
      yield await Promise.resolve(tenantOf(one));
    });
    one.rpc.register(sources, {
      *generator() {
        for (let count = 0; count < 3; count += 1) yield tenantOf(one);
      },
      observable: () => Promise.resolve(observable),
      forwarded: () => one.rpc.client(sources).observable(),
      lossy: () => withOverflow(observable, 'error'),
      credit: () =>
        fromCredit<string>((request) => {
          const tenant = tenantOf(one);
          request.onCredit(() => [request.next(tenant), request.complete()]);
        }),
    });
    await cluster.pass(500);
    const tenants: string[] = [];
    for (const read of Object.values(two.rpc.client(sources))) {
      const drain = (): Promise<void> => read(undefined, { credit: 1 }).drain(1, (tenant) => tenants.push(tenant));
      await cluster.settle(two.context.run(acme, drain));
    }
    const askAll = async (): Promise<void> => {
      for await (const { value } of two.bus.requestMany('/many', 1, { answersMax: 1 })) tenants.push(String(value));
    };
    await cluster.settle(two.context.run(acme, askAll));
    assert.deepEqual(tenants, Array<string>(8).fill('acme'));
  });

  it('ignores meta in headers from clients, edges or a careless gateway', async () => {
    await start();
    const headers = { tenant: 'other', [metaHeader]: '{"tenant":"other"}' };
    for (const sender of ['client', 'device', 'edge'] as const) {
      assert.deepEqual(withoutSystemHeaders(headers, sender), { tenant: 'other' });
    }
    const tenants: string[] = [];
    one.bus.subscribe('/a', () => tenants.push(tenantOf(one)));
    one.bus.publish('/a', 1, { headers });
    hostOf(one).bus.publish('/a', 1, { headers: { ...headers, via: 'edge' } });
    one.rpc.register(inner, { run: () => tenants.push(tenantOf(one)) });
    await cluster.settle(one.rpc.client(inner).run(undefined, { headers }));
    assert.deepEqual(tenants, ['nobody', 'nobody', 'nobody']);
  });

  it('ignores meta from an edge that knows its `via`, behind a hub node that does not strip the header', async () => {
    await start();
    const tenants: string[] = [];
    one.bus.subscribe('/a', () => tenants.push(tenantOf(one)));
    hostOf(one).bus.publish('/a', 1, { headers: { [metaHeader]: '[{"tenant":"other"},"edge"]', via: 'edge' } });
    await cluster.pass(100);
    assert.deepEqual(tenants, ['nobody']);
  });

  it('stores no meta from the headers that a gateway without the option forwards', async () => {
    await start({ context: true }, { data: 'data' });
    const options = { headers: { [metaHeader]: '{"tenant":"other"}', own: 'kept' } };
    const seen: string[] = [];
    const note = ({ headers }: Pick<BusEvent, 'headers'>): number => seen.push(`${tenantOf(one)} ${headers['own']}`);
    (await cluster.settle(one.streams.define('orders'))).consumer('billing').handle(note);
    one.bus.subscribe('/later', note);
    const orders = await cluster.settle(two.streams.open('orders'));
    assert.equal(await cluster.settle(two.streams.define('orders')), orders);
    await cluster.settle(orders.append(1, options));
    await cluster.settle(two.streams.publishAt(two.parts.clock.wallMs() + 1000, '/later', 1, options));
    await cluster.until(() => seen.length === 2);
    assert.deepEqual(seen, ['nobody kept', 'nobody kept']);
  });

  it('ignores meta in the headers that a gateway without the option forwards', async () => {
    await start({ context: true }, {});
    const options = { headers: { [metaHeader]: '{"tenant":"other"}' } };
    const tenants: string[] = [];
    const note = (): number => tenants.push(tenantOf(one));
    const many = defineService('many', { version: '1.0.0', methods: { run: stream<void, number>() } });
    one.rpc.register(many, { run: () => of(note()) });
    one.rpc.register(inner, { run: note });
    one.bus.subscribe('/a', note);
    one.bus.respond('/a', note);
    await cluster.pass(500);
    two.bus.publish('/a', 1, options);
    two.bus.broadcast('/a', 1, options);
    two.bus.publishMany('/a', [1], options);
    const sent = [
      two.bus.publishFrom('/a', of(1), options),
      two.bus.publishConfirmed('/a', 1, options),
      two.bus.request('/a', 1, options),
      firstValueFrom(from(two.bus.requestMany('/a', 1, options))),
      two.rpc.client(inner).run(undefined, options),
      two.rpc.client(many).run(undefined, options).drain(1, String),
    ];
    await cluster.settle(Promise.all(sent));
    await cluster.pass(500);
    assert.deepEqual(tenants, Array<string>(9).fill('nobody'));
  });

  it('keeps the meta that a built-in module relays on a node without the option', async () => {
    await start({}, { context: true });
    const tenants: string[] = [];
    two.bus.subscribe('/a', () => tenants.push(tenantOf(two)));
    await cluster.pass(500);
    hostOf(one).bus.publish('/a', 1, { headers: { [metaHeader]: '{"tenant":"acme"}' } });
    await cluster.until(() => tenants.length === 1, 1000);
    assert.deepEqual(tenants, ['acme']);
  });

  it('keeps meta when a program forwards the headers of a bridged event', async () => {
    await start();
    const tenants: string[] = [];
    one.bus.subscribe('/a', () => tenants.push(tenantOf(one)));
    one.context.run(acme, () => one.bus.publish('/a', 1, { headers: { 'scalebus-from': 'x' } }));
    assert.deepEqual(tenants, ['acme']);
  });

  it('loses no event of a burst to a middleware that waits after a synchronous handler', async () => {
    await start({ middleware: [async (_context, next) => await next()] });
    const counts = { subscribed: 0, observed: 0 };
    one.bus.subscribe('/a', () => (counts.subscribed += 1));
    one.bus.observe('/a').subscribe(() => (counts.observed += 1));
    one.bus.publishMany('/a', Array<number>(2000).fill(1));
    await cluster.pass(100);
    assert.deepEqual(counts, { subscribed: 2000, observed: 2000 });
  });

  it('reports the late error of such a middleware, and confirms no event whose handler failed', async () => {
    await start({ middleware: [async (_context, next) => assert.fail(`after ${String(await next())}`)] });
    const faults: unknown[] = [];
    one.bus.onFault(({ kind, subscription, topic }) => faults.push([kind, subscription, topic]));
    one.bus.subscribe('/a', ({ value }) => assert.equal(value, 'good'), { id: 'own' });
    one.bus.publish('/a', 'good');
    await cluster.pass(100);
    assert.deepEqual(faults, [['handler', 'own', '/a']]);
    const { missing } = await cluster.settle(
      one.bus.publishConfirmed('/a', 'bad', { level: 'handled' }).catch(recoverReport),
    );
    assert.deepEqual(
      missing.map(({ why }) => why),
      ['handler-failed'],
    );
  });

  for (const [place, options] of [
    ['another node', {}],
    ['the same node', { context: true }],
  ] as const) {
    it(`does not leak a store of enterWith to the next call or event from ${place}`, async () => {
      await start(options);
      const user = new AsyncLocalStorage<string>();
      const seen: unknown[] = [];
      const enter = (): void => {
        seen.push(user.getStore());
        user.enterWith('admin');
      };
      one.bus.subscribe('/a', enter);
      one.rpc.register(inner, { run: enter });
      await cluster.pass(500);
      const { rpc, bus } = place === 'the same node' ? one : two;
      await cluster.settle(Promise.all([1, 2, 3, 4].map(() => rpc.client(inner).run())));
      bus.publishMany('/a', [1, 2, 3, 4]);
      await cluster.pass(500);
      user.disable();
      assert.deepEqual(seen, Array<unknown>(8).fill(undefined));
    });
  }

  it('separates cached responses by meta', async () => {
    await start({
      context: true,
      rpc: { clientInterceptors: [cacheCalls({ methods: ['outer/run'], ttlMs: 60_000 })] },
    });
    const send = await serve(() => tenantOf(one));
    for (const tenant of ['acme', 'other']) {
      assert.equal(await cluster.settle(two.context.run({ meta: { tenant } }, send)), tenant);
    }
  });

  it('shares cached responses within a keyScope, but not between logins or without a scope', async () => {
    const cache = cacheCalls({ methods: ['outer/run'], ttlMs: 60_000, keyScope: ({ meta }) => meta['tenant'] });
    await start({ context: true, rpc: { clientInterceptors: [cache] } });
    let [runs, requests] = [0, 0];
    await serve(() => (runs += 1));
    const ask = (tenant?: string, headers = {}): Promise<unknown> => {
      const meta = { tenant, request: String((requests += 1)) };
      return cluster.settle(two.context.run({ meta }, () => two.rpc.client(outer).run(undefined, { headers })));
    };
    assert.deepEqual([await ask('acme'), await ask('acme', { trace: '1' }), await ask('other')], [1, 1, 2]);
    assert.deepEqual([await ask('acme', { 'scalebus-user': 'ada' }), await ask(), await ask()], [3, 4, 5]);
  });

  it("lets a middleware reject all of the program's calls, but not built-in ones, which interceptors still see", async () => {
    const services = new Set<string>();
    await start({
      middleware: [() => Promise.reject(new ClusterError('unauthorized', 'no'))],
      rpc: { serverInterceptors: [(input, { service }, next) => (services.add(service), next(input))] },
    });
    await cluster.settle(assert.rejects((await serve(() => 1))(), { code: 'unauthorized' }));
    await cluster.settle(one.streams.define('orders'));
    await cluster.settle((await cluster.settle(two.streams.open('orders'))).append(1));
    assert.ok(services.has('scalebus.streams'));
  });

  it('gives local calls of an object the store of their caller, and its reminders and timers only the meta', async () => {
    const user = new AsyncLocalStorage<string>();
    const seen: string[] = [];
    await start({ middleware: [({ kind, method, key }, next) => (seen.push(`${kind} ${method} ${key}`), next())] });
    const note = (): unknown => seen.push(`${tenantOf(one)} as ${user.getStore() ?? 'nobody'}`);
    const defining = one.objects.define('cart', {
      state: 0,
      methods: {
        note,
        async add(object) {
          note();
          object.setTimer('note', { after: '1s' });
          object.setReminder('note', { after: '2s' });
          await sleep(one.parts.clock, 100);
        },
      },
    });
    const cart = one.objects.get(await cluster.settle(defining), 'k');
    await cluster.pass(1000);
    const add = (tenant: string): Promise<void> =>
      user.run(tenant, () => one.context.run({ meta: { tenant } }, cart.add));
    await cluster.settle(Promise.all(['ada', 'bob'].map((name) => add(name))));
    await user.run('eve', () => cluster.pass(3000));
    user.disable();
    assert.deepEqual(seen, [
      ...['ada', 'bob'].flatMap((name) => ['object add k', `${name} as ${name}`]),
      ...['timer', 'reminder'].flatMap((kind) => [`${kind} note k`, 'bob as nobody']),
    ]);
  });

  it('keeps the meta of each reminder across repetitions and a restart', async () => {
    await start();
    const seen: string[] = [];
    const cart = defineObject('cart', {
      state: 0,
      methods: {
        note: (_cart, name: string) => void seen.push(`${name} of ${tenantOf(one)}`),
        plan: (object, name: string) => object.setReminder('note', { name, input: name, every: '20s' }),
      },
    });
    await cluster.settle(one.objects.define(cart));
    const { plan } = one.objects.get(cart, 'k');
    await cluster.settle(one.context.run(acme, () => plan('first')));
    await cluster.settle(plan('second'));
    await cluster.settle(cluster.stop('one'));
    one = await cluster.settle(cluster.start('one', { data: 'data', registry: true, context: true }));
    await cluster.settle(one.objects.define(cart));
    await cluster.until(() => seen.length === 4, 60_000);
    assert.deepEqual(seen, ['first of acme', 'second of nobody', 'first of acme', 'second of nobody']);
  });

  it('keeps meta across the attempts of a job, and for a delayed publish', async () => {
    await start();
    const tenants: string[] = [];
    const fail = (): never => assert.fail(String(tenants.push(tenantOf(one))));
    await cluster.settle(one.jobs.define('mail', { retry: { attempts: 2 } }, fail));
    one.bus.subscribe('/later', () => tenants.push(tenantOf(one)));
    await cluster.settle(two.context.run(acme, () => two.jobs.start('mail', { id: 'a', delay: '1s' })));
    await cluster.settle(
      one.context.run(acme, () => one.streams.publishAt(one.parts.clock.wallMs() + 1000, '/later', 1)),
    );
    await cluster.until(() => tenants.length === 3, 60_000);
    assert.deepEqual(tenants, ['acme', 'acme', 'acme']);
  });

  describe('with a tracing SDK', () => {
    const traceKey = Symbol('trace');
    const storage = new AsyncLocalStorage<Context>();
    const manager: ContextManager = {
      active: () => storage.getStore() ?? ROOT_CONTEXT,
      with: (active, work, self, ...input) => storage.run(active, () => work.apply(self, input)),
      bind: (_context, target) => target,
      enable: () => manager,
      disable: () => (storage.disable(), manager),
    };

    after(() => {
      context.disable();
      propagation.disable();
      Reflect.deleteProperty(globalThis, Symbol.for('opentelemetry.js.api.1'));
    });

    it('propagates the trace to events, consumers, objects and jobs', async () => {
      context.setGlobalContextManager(manager);
      propagation.setGlobalPropagator({
        inject: (active, carrier, setter) => setter.set(carrier, 'trace', String(active.getValue(traceKey))),
        extract: (active, carrier, getter) => active.setValue(traceKey, getter.get(carrier, 'trace')),
        fields: () => ['trace'],
      });
      await start();
      const traces: unknown[] = [];
      const note = (): unknown => traces.push(context.active().getValue(traceKey));
      one.bus.subscribe('/a', note);
      (await cluster.settle(one.streams.define('orders'))).consumer('all').handle(note);
      const type = await cluster.settle(one.objects.define('cart', { state: 0, methods: { note } }));
      await cluster.settle(one.jobs.define('mail', {}, note));
      const orders = await cluster.settle(two.streams.open('orders'));
      const send = (): Promise<unknown>[] => [
        two.bus.publishConfirmed('/a', 1),
        orders.append(1),
        two.objects.get(type, 'k').note(),
        two.jobs.start('mail', { id: 'a' }),
      ];
      await cluster.settle(Promise.all(context.with(ROOT_CONTEXT.setValue(traceKey, 't1'), send)));
      await cluster.until(() => traces.length === 4, 10_000);
      assert.deepEqual(traces, ['t1', 't1', 't1', 't1']);
    });
  });
});
