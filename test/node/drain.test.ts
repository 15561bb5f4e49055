import assert from 'node:assert/strict';
import { once } from 'node:events';
import { firstValueFrom, from, lastValueFrom } from 'rxjs';
import { oneWay, stream } from '../../src/cluster/rpc/contract.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { sleep } from '../../src/base/time/waiting.ts';
import { hostOf } from '../../src/host/host-of.ts';
import { call, type ClusterNode, defineObject, defineService } from '../../src/index.ts';
import { streams } from '../../src/state/streams/feature.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';

type Work = () => Promise<void>;

/** Longer than the limits of a handover and of a module. */
const drainMs = 30_000;
const shop = defineService('shop', {
  version: '1.0.0',
  methods: { order: call<number, unknown>(), note: oneWay<number>() },
});
const prices = defineService('prices', {
  version: '1.0.0',
  methods: { find: call<number, string>(), watch: stream<number, number>() },
});

describe('draining the handlers of a stopping node', () => {
  let cluster: SimCluster;
  let leader: ClusterNode;
  let worker: ClusterNode;
  const pause = (ms: number): Promise<void> => sleep(leader.parts.clock, ms);

  /** Each gives `work` to the worker as a handler, and returns what makes it run. */
  const kinds: Record<string, (work: Work) => Promise<() => unknown>> = {
    async call(work) {
      worker.rpc.register(shop, { order: work, note: work });
      return () => leader.rpc.client(shop).order(1, { timeoutMs: drainMs });
    },
    async 'one-way call'(work) {
      worker.rpc.register(shop, { order: work, note: work });
      return () => leader.rpc.client(shop).note(1, { timeoutMs: drainMs });
    },
    async event(work) {
      worker.bus.subscribe('/order', work);
      return () => leader.bus.publish('/order', 1);
    },
    async request(work) {
      worker.bus.respond('/order', work);
      return () => leader.bus.request('/order', 1, { timeoutMs: drainMs });
    },
    async consumer(work) {
      const orders = await leader.streams.define('orders');
      (await worker.streams.open('orders')).consumer('billing').handle(work);
      return () => orders.append(1);
    },
    async job(work) {
      await worker.jobs.define('bill', {}, work);
      return () => leader.jobs.start('bill', { id: 'one' });
    },
    async object(work) {
      const cart = defineObject('cart', { state: {}, methodMax: '60s', methods: { pay: work } });
      await worker.objects.define(cart);
      return () => leader.objects.get(cart, 'one').pay(undefined, { timeoutMs: drainMs });
    },
  };

  async function measureStop(): Promise<number> {
    const startMs = leader.parts.clock.now();
    await cluster.settle(cluster.stop('worker'));
    return leader.parts.clock.now() - startMs;
  }

  async function begin(kind: string, work: Work): Promise<{ readonly result: Promise<unknown> }> {
    let hasBegun = false;
    const run = await cluster.settle(
      kinds[kind]?.(() => {
        hasBegun = true;
        return work();
      }) ?? assert.fail(kind),
    );
    await cluster.pass(3000);
    const result = Promise.resolve(run()).then(() => 'done', String);
    await cluster.until(() => hasBegun);
    return { result };
  }

  beforeEach(async () => {
    cluster = new SimCluster(1, ['home', 'worker', 'other']);
    leader = await cluster.settle(cluster.start('home', { data: '/data', registry: true, history: true }));
    worker = await cluster.settle(cluster.start('worker', { drainMs }));
  });

  afterEach(() => {
    for (const name of cluster.running) cluster.kill(name, 'reset');
  });

  for (const kind of Object.keys(kinds)) {
    it(`lets a running ${kind} keep its lock, store data, and call its own node`, async () => {
      const steps: string[] = [];
      await cluster.settle(leader.streams.define('bills'));
      const bills = await cluster.settle(worker.streams.open('bills'));
      worker.rpc.register(prices, { find: () => 'called', async *watch() {} });
      const { result } = await begin(kind, async () => {
        const lock = await worker.registry.lock('books');
        steps.push('locked');
        await pause(20_000);
        await bills.append(1);
        steps.push(await worker.rpc.client(prices).find(1));
        await lock.release();
      });
      await cluster.until(() => steps.length > 0);
      const taken = leader.registry.lock('books', { wait: '60s' }).then(() => steps.push('taken'));
      assert.ok((await measureStop()) < drainMs);
      await cluster.settle(taken);
      assert.deepEqual([steps, await cluster.settle(result)], [['locked', 'called', 'taken'], 'done']);
    });
  }

  for (const kind of ['call', 'event', 'consumer']) {
    it(`waits only once for a ${kind} that never ends`, async () => {
      await begin(kind, () => new Promise(() => undefined));
      assert.equal(Math.round((await measureStop()) / drainMs), 1);
    });
  }

  it('lets a running handler be the first on its node to use shared data', async () => {
    await cluster.settle(leader.shared.map('stock').set('a', 1));
    const { result } = await begin('call', async () => {
      await pause(1000);
      await worker.shared.map('stock').set('b', 2);
    });
    assert.ok((await measureStop()) < drainMs);
    assert.equal(await cluster.settle(result), 'done');
    const stock = leader.shared.map('stock');
    assert.deepEqual(await cluster.settle(Promise.all([stock.get('a'), stock.get('b')])), [1, 2]);
  });

  const firstUses: Record<string, () => Promise<unknown>> = {
    streams: () => worker.streams.list(),
    registry: () => worker.registry.put('/a', 'one'),
    jobs: () => worker.jobs.start('bill', { id: 'one' }),
    objects: async () => {
      const cart = defineObject('cart', { state: {}, methods: { pay: () => 1 } });
      await leader.objects.define(cart);
      return worker.objects.get(cart, 'one').pay();
    },
    resources: () => worker.resources.get(),
    devices: () => leader.devices.count().then(() => worker.devices.list()),
    files: () => worker.files.put('a.bin', Uint8Array.of(1)).then(() => worker.files.list()),
    history: () => worker.history.list(),
    rollouts: () => worker.rollouts.list(),
    bridges: () => worker.bridges.list(),
  };

  for (const [feature, use] of Object.entries(firstUses)) {
    it(`lets a running handler be the first on its node to use ${feature}`, async () => {
      const { result } = await begin('call', async () => {
        await pause(1000);
        await use();
      });
      assert.ok((await measureStop()) < drainMs);
      assert.equal(await cluster.settle(result), 'done');
    });
  }

  it('acknowledges the event of a running consumer, and accepts no more', async () => {
    let count = 0;
    await begin('consumer', () => pause(1000 * ++count));
    const orders = await cluster.settle(leader.streams.open('orders'));
    await cluster.settle(Promise.all([cluster.stop('worker'), orders.append(2)]));
    const seen: unknown[] = [];
    orders.consumer('billing').handle(({ value }) => void seen.push(value));
    await cluster.until(() => seen.length > 0);
    assert.deepEqual([count, seen], [1, [2]]);
  });

  it('lets a handler whose caller has gone keep its lock and store data', async () => {
    await cluster.settle(leader.streams.define('bills'));
    const bills = await cluster.settle(worker.streams.open('bills'));
    const steps: unknown[] = [];
    const order = async (): Promise<void> => {
      const lock = await worker.registry.lock('books');
      await pause(8000);
      steps.push(lock.isHeld, await bills.append(1).then(() => 'stored', String));
    };
    worker.rpc.register(shop, { order, note: order });
    await cluster.pass(3000);
    await assert.rejects(cluster.settle(leader.rpc.client(shop).order(1, { timeoutMs: 1000 })));
    assert.ok((await measureStop()) < 9000);
    assert.deepEqual(steps, [true, 'stored']);
  });

  for (const method of ['lock', 'elect']) {
    it(`aborts a handler's wait in ${method} at the drain timeout, while other parts are still stopping`, async () => {
      const take = ({ registry }: ClusterNode) =>
        method === 'lock' ? registry.lock('books') : registry.elect('books', '');
      const first = await cluster.settle(take(leader));
      let outcome = '';
      await begin('event', async () => void (outcome = await take(worker).then(() => 'granted', String)));
      // Like a slow handover of its objects.
      const running = await cluster.settle(hostOf(worker).use(streams));
      const stop = running.stop.bind(running);
      running.stop = async () => {
        await first.release();
        await pause(1000);
        await stop();
      };
      await measureStop();
      assert.match(outcome, /\[stopped\] lock books was not granted, because this node stops/);
      assert.deepEqual(
        (await cluster.settle(leader.registry.list(`/${method === 'lock' ? 'locks' : 'elections'}/books`))).entries,
        [],
      );
    });
  }

  for (const [workMs, expected] of [
    [2000, ['granted', 'done', 'taken']],
    [60_000, ['granted', 'lost', 'taken']],
  ] as const) {
    it(`gives a short grace period to a lock granted just before the drain timeout (work of ${workMs} ms)`, async () => {
      const steps: string[] = [];
      const first = await cluster.settle(leader.registry.lock('books'));
      await begin('event', async () => {
        const lock = await worker.registry.lock('books');
        steps.push('granted');
        steps.push(await Promise.race([pause(workMs).then(() => 'done'), once(lock.lost, 'abort').then(() => 'lost')]));
        await lock.release();
      });
      await cluster.pass(100);
      const taken = leader.registry.lock('books').then(() => steps.push('taken'));
      void pause(drainMs - 500).then(() => first.release());
      const stopMs = await measureStop();
      await cluster.settle(taken);
      assert.deepEqual(steps, expected);
      assert.ok(stopMs < drainMs + Math.min(workMs, 3000), `${stopMs} ms`);
    });
  }

  it('lets a module take a lock while it stops, even after the drain timeout', async () => {
    await begin('event', () => new Promise(() => undefined));
    let isHeld = false;
    worker.parts.onStop('books', async () => {
      const lock = await worker.registry.lock('books');
      ({ isHeld } = lock);
      await lock.release();
    });
    await measureStop();
    assert.ok(isHeld);
  });

  it('drops no running call, whoever awaits the stop', async () => {
    const { result } = await begin('call', () => pause(1000));
    leader.bus.subscribe('/shutdown', async function awaitHandlersAndExit() {
      await worker.stop();
    });
    leader.bus.publish('/shutdown', 1);
    assert.equal(worker.stop(), worker.stop());
    assert.equal(await cluster.settle(result), 'done');
  });

  it('does not wait for a consumer handler that awaits the stop, but waits for concurrent ones', async () => {
    const steps: string[] = [];
    const orders = await cluster.settle(leader.streams.define('orders'));
    await cluster.settle(
      Promise.all(['work', 'stop', 'stop'].map((value, at) => orders.append(value, { key: `${at}` }))),
    );
    const handle = async ({ value }: { readonly value: unknown }): Promise<void> => {
      await pause(value === 'work' ? 2000 : 10);
      if (value === 'stop') await worker.stop();
      steps.push(`${String(value)} ${worker.state}`);
    };
    (await cluster.settle(worker.streams.open('orders'))).consumer('billing').handle(handle, { concurrencyMax: 3 });
    await cluster.until(() => steps.length === 3, 5000);
    assert.deepEqual(steps, ['work stopping', 'stop stopped', 'stop stopped']);
    const repeated: unknown[] = [];
    orders.consumer('billing').handle(({ value }) => void repeated.push(value));
    await cluster.pass(5000);
    assert.deepEqual(repeated, ['stop', 'stop']);
  });

  it('waits for the other handlers of a consumer after one no longer awaits the stop', async () => {
    const steps: string[] = [];
    const orders = await cluster.settle(leader.streams.define('orders'));
    await cluster.settle(Promise.all(['work', 'stop'].map((value) => orders.append(value, { key: value }))));
    const handle = async ({ value }: { readonly value: unknown }): Promise<void> => {
      await pause(value === 'work' ? 5000 : 10);
      if (value === 'stop') await Promise.race([worker.stop(), pause(500)]);
      steps.push(`${String(value)} ${worker.state}`);
    };
    (await cluster.settle(worker.streams.open('orders'))).consumer('billing').handle(handle);
    await cluster.until(() => worker.state === 'stopped');
    assert.deepEqual(steps, ['stop stopping', 'work stopping']);
  });

  it('waits for its own consumer while that of another node awaits the stop', async () => {
    let state = '';
    await begin('consumer', () => pause(2000).then(() => void ({ state } = worker)));
    const orders = await cluster.settle(leader.streams.open('orders'));
    orders.consumer('operator', { from: 'start' }).handle(() => worker.stop());
    await cluster.until(() => state !== '');
    assert.equal(state, 'stopping');
  });

  it('ends after `drain` if a subscriber awaits the stop, and says why', async () => {
    const warnings: string[] = [];
    const logger = { ...silentLogger, warn: (text: string) => void warnings.push(text) };
    const other = await cluster.settle(cluster.start('other', { drainMs: 2000, logger }));
    other.bus.subscribe('/shutdown', () => other.stop());
    other.bus.publish('/shutdown', 1);
    await cluster.until(() => other.state === 'stopped', 3000);
    assert.match(warnings.join(), /let no handler await stop/);
  });

  it('does not wait for a job that has timed out', async () => {
    await cluster.settle(worker.jobs.define('bill', { timeout: '1s' }, () => new Promise(() => undefined)));
    await cluster.settle(leader.jobs.start('bill', { id: 'one' }));
    assert.equal((await cluster.settle(leader.jobs.wait('bill', 'one'))).state, 'failed');
    assert.ok((await measureStop()) < 2000);
  });

  it('runs a long job only once', async () => {
    await begin('job', () => pause(20_000));
    await cluster.settle(leader.jobs.define('bill', {}, () => undefined));
    await measureStop();
    const { node, attempt } = await cluster.settle(leader.jobs.wait('bill', 'one'));
    assert.deepEqual([node, attempt], ['worker', 1]);
  });

  it('lets a handler call its own service and objects when the only other node with them stops too', async () => {
    const other = await cluster.settle(cluster.start('other', { drainMs }));
    const cart = defineObject('cart', { state: {}, methods: { pay: () => undefined } });
    for (const node of [worker, other]) {
      node.rpc.register(prices, { find: () => node.name, async *watch() {} });
      await cluster.settle(node.objects.define(cart));
    }
    await cluster.pass(15_000);
    const { result } = await begin('call', async () => {
      await pause(8000);
      await Promise.all([worker.rpc.client(prices).find(1), worker.objects.get(cart, 'one').pay()]);
    });
    await cluster.settle(Promise.all([cluster.stop('worker'), pause(300).then(() => cluster.stop('other'))]));
    assert.equal(await cluster.settle(result), 'done');
  });

  it('hands an object over after a long method that started during the stop', async () => {
    const cart = defineObject('cart', {
      state: { count: 0 },
      methodMax: '60s',
      methods: { add: ({ state }, ms: number) => pause(ms).then(() => (state.count += 1)) },
    });
    await cluster.settle(Promise.all([leader.objects.define(cart), worker.objects.define(cart)]));
    await cluster.pass(15_000);
    await begin('call', () => pause(1000));
    const stopped = cluster.stop('worker');
    await cluster.pass(500);
    const addToAll = (ms: number): Promise<number[]> =>
      Promise.all(Array.from('abcdefgh', (key) => leader.objects.get(cart, key).add(ms, { timeoutMs: drainMs })));
    await cluster.settle(Promise.all([addToAll(20_000), stopped]));
    assert.deepEqual(new Set(await cluster.settle(addToAll(1))), new Set([2]));
  });

  for (const kind of ['call', 'request']) {
    it(`ends the idle response stream of a ${kind} while another handler runs, and waits for its \`finally\``, async () => {
      await cluster.settle(leader.streams.define('bills'));
      const bills = await cluster.settle(worker.streams.open('bills'));
      const steps: string[] = [];
      async function* watch(_input: unknown, { signal }: { readonly signal: AbortSignal }): AsyncGenerator<number> {
        try {
          yield 1;
          await once(signal, 'abort');
        } finally {
          await pause(2500);
          steps.push(await bills.append(1).then(() => 'stored', String));
        }
      }
      worker.rpc.register(prices, { find: () => 'called', watch });
      worker.bus.respond('/prices', watch);
      await begin('event', () => pause(4500).then(() => void steps.push('handled')));
      const items =
        kind === 'call'
          ? leader.rpc.client(prices).watch(1)
          : leader.bus.requestMany('/prices', 1, { timeoutMs: 60_000 });
      const reading = Promise.allSettled([lastValueFrom(from<AsyncIterable<unknown>>(items))]).then(() =>
        steps.push('told'),
      );
      await cluster.pass(200);
      await cluster.settle(Promise.all([cluster.stop('worker'), reading]));
      assert.deepEqual(steps, ['told', 'handled', 'stored']);
    });
  }

  it('lets a running handler read a long stream of its own node', async () => {
    worker.rpc.register(prices, {
      find: () => 'called',
      async *watch() {
        for (let count = 0; count < 8; count += 1) yield await pause(1000).then(() => count);
      },
    });
    const { result } = await begin('call', () => worker.rpc.client(prices).watch(1).drain(1, String));
    await measureStop();
    assert.equal(await cluster.settle(result), 'done');
  });

  it('waits for a handler that initiates the stop and keeps working', async () => {
    let state = '';
    await begin('event', async () => {
      await pause(10);
      void worker.stop();
      await pause(2000);
      ({ state } = worker);
    });
    await cluster.until(() => state !== '');
    assert.equal(state, 'stopping');
  });

  for (const overflow of ['drop-oldest', 'block'] as const) {
    it(`handles the queue of a group member with ${overflow}, and leaves new events to the others`, async () => {
      const options = { group: { name: 'billing', strategy: 'random' }, concurrencyMax: 1, overflow } as const;
      const seen: unknown[] = [];
      worker.bus.subscribe('/order', ({ value }) => pause(50).then(() => seen.push(value)), options);
      leader.bus.subscribe('/order', ({ value }) => void seen.push(value), options);
      await cluster.pass(500);
      let count = 0;
      const publishing = (async () => {
        for (; worker.state !== 'stopped'; await pause(10)) {
          leader.bus.publish('/order', count++);
          // At its very end the worker can send nothing, and its receipt says so.
          if (worker.bus.publish('/order', count).dropped === 0) count += 1;
        }
      })();
      await cluster.pass(200);
      assert.ok((await measureStop()) < drainMs / 2);
      await cluster.settle(publishing);
      assert.equal(new Set(seen).size, count);
    });
  }

  it('keeps built-in subscriptions running until the handlers have finished, and does not wait for them', async () => {
    const seen: string[] = [];
    const { bus } = hostOf(worker);
    bus.subscribe('/order', () => void seen.push('built-in'), { group: { name: 'rule', strategy: 'random' } });
    bus.subscribe('/order', () => new Promise(() => undefined), { id: 'bridge' });
    worker.parts.onStop('module', async () => void seen.push('module'));
    await begin('event', () => (seen.push('program'), pause(2000)));
    void worker.stop();
    await cluster.pass(1000);
    seen.length = 0;
    leader.bus.publish('/order', 2);
    await cluster.until(() => seen.includes('module'), 2000);
    assert.deepEqual(seen, ['built-in', 'module']);
  });

  for (const isShared of [false, true]) {
    it(`handles the late event of a slow peer${isShared ? ' that a built-in subscription wants too' : ''}`, async () => {
      const seen: unknown[] = [];
      worker.bus.subscribe('/late', ({ value }) => void seen.push(value));
      if (isShared) hostOf(worker).bus.subscribe('/*', () => undefined);
      await begin('call', () => pause(5000));
      cluster.network.faults.setEdge('home', 'worker', { delayMinMs: 1500, delayMaxMs: 1500 });
      const report = leader.bus.publishConfirmed('/late', 1, { level: 'handled' });
      void worker.stop();
      assert.deepEqual([(await cluster.settle(report)).confirmed, seen], [['worker'], [1]]);
    });
  }

  it('lets a running handler observe an event of another node', async () => {
    const answer = firstValueFrom(worker.bus.observe('/answer'));
    const { result } = await begin('call', async () => {
      await answer;
    });
    void worker.stop();
    await cluster.pass(500);
    leader.bus.publish('/answer', 1);
    assert.equal(await cluster.settle(result), 'done');
  });

  it('lets a running handler call an object that only its node has', async () => {
    const cart = defineObject('cart', { state: {}, methods: { pay: () => undefined } });
    await cluster.settle(worker.objects.define(cart));
    const { result } = await begin('call', () => pause(1000).then(() => worker.objects.get(cart, 'one').pay()));
    await measureStop();
    assert.equal(await cluster.settle(result), 'done');
  });

  for (const [name, count, options] of [
    ['a short stream', 20, {}],
    ['a long stream with a deadline', 60, { timeoutMs: 60_000 }],
    ['a stream that looks at `stopping`', Infinity, {}],
  ] as const) {
    it(`lets ${name} end by itself`, async () => {
      let sent = 0;
      worker.rpc.register(prices, {
        find: () => 'called',
        async *watch() {
          const goesOn = (): boolean => (count === Infinity ? !worker.stopping.aborted : sent < count);
          for (; goesOn(); await pause(100)) yield ++sent;
        },
      });
      await cluster.settle(leader.rpc.whenAvailable(prices));
      const last = lastValueFrom(leader.rpc.client(prices).watch(1, options).toObservable()).catch(String);
      await cluster.until(() => sent > 0);
      assert.ok((await measureStop()) < sent * 100 + 1000);
      assert.equal(await cluster.settle(last), sent);
    });
  }

  it('notifies the reader of a stream immediately if its handler throws the reason of `stopping`', async () => {
    worker.rpc.register(prices, {
      find: () => 'called',
      async *watch() {
        yield 1;
        await once(worker.stopping, 'abort');
        worker.stopping.throwIfAborted();
      },
    });
    await cluster.settle(leader.rpc.whenAvailable(prices));
    const told = assert.rejects(leader.rpc.client(prices).watch(1).drain(1, String), { code: 'stopped' });
    await cluster.pass(100);
    assert.ok((await measureStop()) < 1000);
    await cluster.settle(told);
  });

  it('sends new calls to another node', async () => {
    await begin('call', () => pause(4000));
    leader.rpc.register(shop, { order: () => 'home', note: () => undefined });
    await cluster.pass(500);
    void worker.stop();
    await cluster.pass(500);
    assert.equal(await cluster.settle(worker.rpc.client(shop).order(1)), 'home');
    assert.equal(leader.rpc.instances(shop).length, 1);
  });

  it('is not delayed by events that keep arriving', async () => {
    await begin('event', () => pause(300));
    const publishing = (async () => {
      for (; cluster.running.includes('worker'); await pause(50)) leader.bus.publish('/order', 1);
    })();
    assert.ok((await measureStop()) < 2000);
    await cluster.settle(publishing);
  });

  for (const [count, seconds] of [
    [Infinity, 30],
    [85, 8],
    [15, 1],
  ] as const) {
    it(`waits ${seconds} s for a responder with ${count} replies`, async () => {
      let signal: AbortSignal | undefined;
      let sent = 0;
      const responder = worker.bus.respond('/prices', async function* answer(_event, context) {
        for ({ signal } = context; sent < count; await pause(100)) yield (sent += 1);
      });
      await cluster.settle(responder.ready({ scope: 'cluster' }));
      let last: unknown;
      const reading = (async () => {
        for await (const { value } of leader.bus.requestMany('/prices', 1, { timeoutMs: 60_000 })) last = value;
      })();
      await cluster.until(() => signal !== undefined);
      assert.equal(Math.floor((await measureStop()) / 1000), seconds);
      await cluster.settle(reading, 1000);
      assert.deepEqual([signal?.aborted, last], count === Infinity ? [true, 300] : [false, count]);
    });
  }

  it('ends an endless stream after `drain`, and notifies both sides', async () => {
    let signal: AbortSignal | undefined;
    worker.rpc.register(prices, {
      find: () => 'called',
      async *watch(_input, context) {
        for ({ signal } = context; ; await pause(100)) yield 1;
      },
    });
    await cluster.settle(leader.rpc.whenAvailable(prices));
    const reading = (async () => {
      for await (const price of leader.rpc.client(prices).watch(1)) assert.equal(price, 1);
    })();
    const told = assert.rejects(reading, { code: 'stopped' });
    await cluster.until(() => signal !== undefined);
    assert.equal(Math.floor((await measureStop()) / 1000), 30);
    await cluster.settle(told);
    assert.equal(signal?.aborted, true);
  });
});
