import assert from 'node:assert/strict';
import { AsyncLocalStorage } from 'node:async_hooks';
import { isDeepStrictEqual } from 'node:util';
import { Controller, type INestMicroservice, ParseIntPipe } from '@nestjs/common';
import { NestApplicationContext, NestFactory } from '@nestjs/core';
import { Ctx, EventPattern, MessagePattern, Payload, RpcException } from '@nestjs/microservices';
import { finalize, lastValueFrom, NEVER, type Observable, range, toArray } from 'rxjs';
import type { BusEvent, CallContext, ClusterNode } from '../../../src/index.ts';
import { nodeToken, ScalebusModule } from '../../../src/clients/nestjs/index.ts';
import {
  ScalebusClient,
  ScalebusServer,
  type ScalebusServerOptions,
} from '../../../src/clients/nestjs/microservices.ts';
import { SimCluster } from '../../../src/testing/index.ts';

@Controller()
class Orders {
  readonly seen: unknown[] = [];
  gate: Promise<void> = Promise.resolve();

  seenAtDestroy: unknown[] | undefined;

  onModuleDestroy(): void {
    this.seenAtDestroy = [...this.seen];
  }

  @MessagePattern({ role: 'math', cmd: 'count' })
  count(@Payload(ParseIntPipe) last: number): Observable<number> {
    if (last < 0) throw new RpcException({ reason: 'negative' });
    return range(1, last);
  }

  @MessagePattern('wait')
  wait(): Observable<never> {
    return NEVER.pipe(finalize(() => this.seen.push('cancelled')));
  }

  @MessagePattern('slow')
  async slow(): Promise<string> {
    this.seen.push('begun');
    await this.gate;
    return 'done';
  }

  @MessagePattern('who')
  who(@Ctx() { caller }: CallContext): string {
    this.seen.push('asked');
    return caller;
  }

  @MessagePattern('break')
  break(): never {
    throw new Error('a secret');
  }

  @EventPattern('broken')
  broken(@Ctx() { topic, value }: BusEvent): void {
    this.seen.push(`${topic} ${String(value)}`);
    throw new Error('not now');
  }

  @EventPattern(['order created', '/device/*/online'])
  async created(order: unknown): Promise<void> {
    await this.gate;
    this.seen.push(order);
  }
}

describe('the NestJS transport', () => {
  let cluster: SimCluster;
  let client: ScalebusClient;
  let strategy: ScalebusServer;
  beforeEach(async () => {
    cluster = new SimCluster(1, ['one', 'two', 'client']);
    await cluster.startAll();
    client = new ScalebusClient({ node: cluster.node('client') });
  });

  async function serve(name: string, options: Omit<ScalebusServerOptions, 'node'> = {}): Promise<INestMicroservice> {
    strategy = new ScalebusServer({ node: cluster.node(name), ...options });
    const app = await NestFactory.createMicroservice(
      { module: Object, controllers: [Orders] },
      { strategy, logger: false },
    );
    await app.listen();
    await cluster.pass(100);
    return app;
  }
  const all = (source: Observable<unknown>): Promise<unknown[]> =>
    cluster.settle(lastValueFrom(source.pipe(toArray())));

  it('returns all responses, runs pipes, and passes exceptions through unchanged', async () => {
    await serve('one');
    const pattern = { cmd: 'count', role: 'math' };
    assert.equal((await all(client.send(pattern, '5000'))).length, 5000);
    await assert.rejects(all(client.send(pattern, -1)), { reason: 'negative' });
    await assert.rejects(all(client.send(pattern, 'many')), { status: 'error' });
    await assert.rejects(all(client.send('unknown', 1)), { code: 'no-responders' });
  });

  it('ends a message when the caller unsubscribes, at the deadline, and when the server dies', async () => {
    const { seen } = (await serve('one')).get(Orders);
    const subscription = client.send('wait', 1).subscribe();
    await cluster.pass(100);
    subscription.unsubscribe();
    await cluster.until(() => seen.includes('cancelled'), 1000);
    await assert.rejects(all(client.send('wait', 1)), { code: 'deadline-exceeded' });
    const waiting = assert.rejects(lastValueFrom(client.send('wait', 1)), { code: 'link-lost' });
    await cluster.pass(100);
    cluster.kill('one', 'silent');
    await cluster.settle(waiting);
  });

  it('delivers events from clients and from the bus to every server, with class instances as JSON', async () => {
    const apps = [await serve('one'), await serve('two')];
    await all(client.emit('order created', { link: new URL('https://example.com/') }));
    cluster.node('client').bus.publish('/device/b1/online', 'b1');
    await cluster.pass(100);
    for (const app of apps) assert.deepEqual(app.get(Orders).seen, [{ link: 'https://example.com/' }, 'b1']);
  });

  it('publishes an event under /nest if its pattern is not a topic', async () => {
    const topics: string[] = [];
    cluster.node('client').bus.subscribe('/nest/*', ({ topic }) => void topics.push(topic));
    await all(client.emit('paid', 1));
    assert.deepEqual(topics, ['/nest/paid']);
  });

  it('fails with overflow when more responses are queued than the limit allows @slow', async () => {
    await serve('one');
    const pattern = { cmd: 'count', role: 'math' };
    assert.equal((await all(client.send(pattern, 65_536))).length, 65_536);
    await assert.rejects(all(client.send(pattern, 70_000)), { code: 'overflow' });
  });

  it('sends a message only once it is subscribed to, to one server, with the context of the call', async () => {
    const apps = [await serve('one'), await serve('two')];
    const seen = (): unknown[] => apps.flatMap((app) => app.get(Orders).seen);
    const answers = client.send('who', 1);
    await cluster.pass(100);
    assert.deepEqual(seen(), []);
    assert.deepEqual([await all(answers), seen()], [['client'], ['asked']]);
  });

  it('times out a message after 30 seconds', async () => {
    await serve('one');
    const startMs = cluster.simulator.now();
    await assert.rejects(all(client.send('wait', 1)), { code: 'deadline-exceeded' });
    assert.equal(Math.round((cluster.simulator.now() - startMs) / 1000), 30);
  });

  it('hides the message of an error that is not an RpcException', async () => {
    await serve('one');
    await assert.rejects(all(client.send('break', 1)), { status: 'error', message: 'Internal server error' });
  });

  it('emits without a subscriber, retains no event for a later server, and retries none that failed', async () => {
    await all(client.emit('broken', 1));
    const { seen } = (await serve('one')).get(Orders);
    client.emit('broken', 2);
    await cluster.pass(5000);
    assert.deepEqual(seen, ['/nest/broken 2']);
  });

  it('uses the node of the module for an injected client', async () => {
    const math = {
      provide: 'MATH',
      inject: [nodeToken],
      useFactory: (node: ClusterNode) => new ScalebusClient({ node }),
    };
    const imports = [ScalebusModule.forRoot(cluster.node('one'))];
    const root = { module: Object, imports, providers: [math] };
    const app = await NestFactory.createApplicationContext(root, { logger: false });
    await serve('two');
    assert.deepEqual(await all(app.get<ScalebusClient>('MATH').send('who', 1)), ['one']);
  });

  for (const [count, textLength] of [
    [3000, 0],
    [20_000, 0],
    [100, 200_000],
  ] as const) {
    it(`delivers a burst of ${count} events with ${textLength} characters, in order @slow`, async () => {
      const { seen } = (await serve('one')).get(Orders);
      const text = 'x'.repeat(textLength);
      const ids = Array.from({ length: count }, (_, id) => id);
      await cluster.settle(Promise.all(ids.map((id) => lastValueFrom(client.emit('order created', { id, text })))));
      await cluster.pass(100);
      assert.equal(seen.length, count);
      // A failing `deepEqual` would need gigabytes to show the difference.
      assert.ok(seen.every((order, id) => isDeepStrictEqual(order, { id, text })));
    });
  }

  for (const stuck of [
    'a frozen server',
    'a blocking subscriber',
    'a blocking subscriber beside the server',
  ] as const) {
    it(`delivers other patterns while a burst waits for ${stuck} @slow`, async () => {
      const { seen } = (await serve('one')).get(Orders);
      const overflow = stuck === 'a frozen server' ? 'drop-oldest' : 'block';
      const { bus } = cluster.node(stuck.endsWith('beside the server') ? 'one' : 'two');
      bus.subscribe('/report/*', () => new Promise(() => undefined), { overflow, queueMax: 1, concurrencyMax: 1 });
      await cluster.pass(100);
      if (stuck === 'a frozen server') cluster.kill('two', 'silent');
      const text = 'x'.repeat(200_000);
      for (let id = 0; id < 30; id += 1) client.emit(`/report/${id % 3}`, text).subscribe({ error: () => undefined });
      for (let id = 0; id < 30; id += 1) client.emit('order created', { id, text });
      await cluster.pass(1500);
      assert.equal(seen.length, 30);
    });
  }

  it('keeps the order of a burst at a server if another server handles only one of its patterns @slow', async () => {
    const seen: unknown[] = [];
    cluster.node('one').bus.subscribe(['/nest/*', '/device/*/online'], ({ value }) => void seen.push(value));
    cluster.node('two').bus.subscribe('/nest/*', () => undefined);
    await cluster.pass(100);
    for (let id = 0; id < 10_000; id += 1) client.emit('order created', id);
    client.emit('/device/b1/online', 'last');
    await cluster.until(() => seen.length === 10_001);
    assert.equal(seen.indexOf('last'), 10_000);
  });

  it('starts the handlers of all patterns in the order of a burst, while earlier ones still run @slow', async () => {
    const orders = (await serve('one')).get(Orders);
    let open = (): void => undefined;
    orders.gate = new Promise((resolve) => (open = resolve));
    for (let id = 0; id < 10_000; id += 1) client.emit('order created', id);
    await all(client.emit('/device/b1/online', 'last'));
    open();
    await cluster.until(() => orders.seen.length === 10_001);
    assert.equal(orders.seen.indexOf('last'), 10_000);
  });

  it('keeps the order of a burst across the patterns of a server, and while a subscriber joins @slow', async () => {
    const { seen } = (await serve('one')).get(Orders);
    cluster.network.faults.setEverywhere({ delayMinMs: 50, delayMaxMs: 50 });
    const text = 'x'.repeat(200_000);
    const emit = (id: number) => client.emit(id % 5 === 0 ? '/device/b1/online' : 'order created', { id, text });
    const ids = Array.from({ length: 80 }, (_, id) => id);
    for (const id of ids.slice(0, 70)) emit(id);
    cluster.node('two').bus.subscribe('/device/*/online', () => undefined);
    await cluster.pass(200);
    for (const id of ids.slice(70)) emit(id);
    await cluster.until(() => seen.length === ids.length);
    assert.ok(seen.every((order, id) => isDeepStrictEqual(order, { id, text })));
  });

  for (const awaitsClose of [true, false]) {
    it(`sends the waiting events before the node stops, ${awaitsClose ? 'with' : 'without'} awaiting close @slow`, async () => {
      const { seen } = (await serve('one')).get(Orders);
      const text = 'x'.repeat(200_000);
      cluster.network.faults.setEverywhere({ delayMinMs: 50, delayMaxMs: 50 });
      for (let id = 0; id < 60; id += 1) client.emit('order created', { id, text });
      if (awaitsClose) {
        await cluster.settle(Promise.resolve(client.close()));
        assert.equal(seen.length, 60);
      } else await cluster.pass(1);
      await cluster.settle(cluster.stop('client'));
      await cluster.pass(100);
      assert.equal(seen.length, 60);
    });
  }

  it('drops the oldest waiting events beyond queueMax', async () => {
    const orders = (await serve('one', { concurrencyMax: 256, queueMax: 2 })).get(Orders);
    let open = (): void => undefined;
    orders.gate = new Promise((resolve) => (open = resolve));
    await cluster.settle(
      Promise.all(Array.from({ length: 300 }, (_, id) => lastValueFrom(client.emit('order created', id)))),
    );
    open();
    await cluster.pass(100);
    assert.deepEqual(orders.seen.slice(255), [255, 298, 299]);
  });

  it('takes Infinity for no limit on the concurrency', async () => {
    const orders = (await serve('one', { concurrencyMax: Infinity })).get(Orders);
    await cluster.settle(lastValueFrom(client.emit('order created', 7)));
    await cluster.pass(100);
    assert.deepEqual(orders.seen, [7]);
  });

  it('shares events in a group', async () => {
    const apps = [await serve('one', { group: 'billing' }), await serve('two', { group: 'billing' })];
    for (let order = 0; order < 40; order += 1) await all(client.emit('order created', order));
    const [one = 0, two = 0] = apps.map((app) => app.get(Orders).seen.length);
    assert.ok(one > 0 && two > 0 && one + two === 40, `${one} and ${two}`);
  });

  it('responds to an in-flight message while its node stops', async () => {
    const orders = (await serve('one')).get(Orders);
    let open = (): void => undefined;
    orders.gate = new Promise((resolve) => (open = resolve));
    const answers = lastValueFrom(client.send('slow', 1)).catch(String);
    await cluster.until(() => orders.seen.length > 0);
    const stopping = cluster.stop('one');
    await cluster.pass(1000);
    open();
    assert.equal(await cluster.settle(answers), 'done');
    await cluster.settle(stopping);
  });

  it('lets running and queued handlers finish before the providers are destroyed', async () => {
    const app = await serve('one', { concurrency: 1 });
    const orders = app.get(Orders);
    const gate = Promise.withResolvers<void>();
    orders.gate = gate.promise;
    const response = lastValueFrom(client.send('slow', 1));
    for (const order of [1, 2]) await all(client.emit('order created', order));
    const closing = app.close();
    await cluster.pass(5000);
    assert.equal(orders.seenAtDestroy, undefined);
    gate.resolve();
    await cluster.settle(closing, 100);
    assert.deepEqual([await cluster.settle(response), orders.seenAtDestroy], ['done', ['begun', 1, 2]]);
  });

  it('waits for a handler whose caller has gone, until the grace period ends', async () => {
    const app = await serve('one', { gracePeriod: '3s' });
    const orders = app.get(Orders);
    orders.gate = new Promise(() => undefined);
    const subscription = client.send('slow', 1).subscribe();
    await cluster.pass(100);
    subscription.unsubscribe();
    const closing = app.close();
    await cluster.pass(2900);
    assert.equal(orders.seenAtDestroy, undefined);
    await cluster.settle(closing, 200);
  });

  it('finishes its handlers first through the module, if NestJS closes it only after the providers', async () => {
    const node = cluster.node('one');
    const root = { module: Object, imports: [ScalebusModule.forRoot(node)], controllers: [Orders] };
    const app = await NestFactory.createMicroservice(root, { strategy: new ScalebusServer({ node }), logger: false });
    await app.listen();
    await cluster.pass(100);
    const orders = app.get(Orders);
    const gate = Promise.withResolvers<void>();
    orders.gate = gate.promise;
    await all(client.emit('order created', 1));
    // A signal runs this sequence, and so does the `close` of a hybrid application.
    const closing = NestApplicationContext.prototype.close.call(app);
    await cluster.pass(1000);
    gate.resolve();
    await cluster.settle(closing);
    assert.deepEqual(orders.seenAtDestroy, [1]);
  });

  it('runs each handler inside the start hook, and the end hook once after it', async () => {
    await serve('one');
    const storage = new AsyncLocalStorage<string>();
    const ended: unknown[] = [];
    strategy.setOnProcessingStartHook((_id, _context, done) => storage.run('span', done));
    strategy.setOnProcessingEndHook((id) => void ended.push([id, storage.getStore()]));
    await all(client.send({ cmd: 'count', role: 'math' }, 3));
    await assert.rejects(all(client.send('break', 1)));
    await all(client.emit('broken', 1));
    const subscription = client.send('wait', 1).subscribe();
    await cluster.pass(100);
    assert.equal(ended.length, 3);
    subscription.unsubscribe();
    await cluster.pass(100);
    assert.deepEqual(
      ended,
      Array.from({ length: 4 }, () => [Symbol.for('scalebus'), 'span']),
    );
  });

  it('finishes queued events when it is closed, and then accepts nothing', async () => {
    const app = await serve('one');
    const orders = app.get(Orders);
    let open = (): void => undefined;
    orders.gate = new Promise((resolve) => (open = resolve));
    for (const order of [1, 2, 3]) await all(client.emit('order created', order));
    const closing = app.close();
    open();
    await cluster.settle(closing);
    await cluster.pass(100);
    await all(client.emit('order created', 4));
    assert.deepEqual(orders.seen, [1, 2, 3]);
    await assert.rejects(all(client.send('wait', 1)), { code: 'no-responders' });
  });
});
