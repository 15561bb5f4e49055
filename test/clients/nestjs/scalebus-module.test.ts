import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type INestApplicationContext, Injectable, type Provider, Scope } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { firstValueFrom, Subject } from 'rxjs';
import {
  type BusEvent,
  call,
  type ClusterNode,
  type DefinedEvent,
  defineEvent,
  defineObject,
  defineService,
} from '../../../src/index.ts';
import {
  clientToken,
  InjectClient,
  InjectNode,
  Respond,
  ScalebusModule,
  Serve,
  Subscribe,
} from '../../../src/clients/nestjs/index.ts';
import { SimCluster } from '../../../src/testing/index.ts';
import { z } from 'zod';
import { sleep } from '../../../src/base/time/waiting.ts';
import { startHttpApp } from './http-app.ts';

const names = defineService('names', { version: '1.0.0', methods: { own: call<void, string>() } });

@Injectable()
@Serve(names)
class Handlers {
  readonly topics: string[] = [];
  readonly #node: ClusterNode;

  constructor(@InjectNode() node: ClusterNode) {
    this.#node = node;
  }

  @Subscribe('/device/*/online')
  @Subscribe('/device/*/offline')
  note({ topic }: BusEvent): void {
    this.topics.push(topic);
  }

  @Respond('/name')
  own(): string {
    return this.#node.name;
  }
}

describe('the NestJS module', () => {
  let cluster: SimCluster;
  beforeEach(async () => {
    cluster = new SimCluster(1, ['app', 'other']);
    await cluster.startAll();
  });

  function start(...providers: Provider[]): Promise<INestApplicationContext> {
    const root = { module: Object, imports: [ScalebusModule.forRoot(cluster.node('app'))], providers };
    return NestFactory.createApplicationContext(root, { logger: false, abortOnError: false });
  }

  it('binds each decorator once, also for a provider with an alias, and stops the node', async () => {
    const app = await start(
      Handlers,
      { provide: 'alias', useExisting: Handlers },
      { provide: 'bare', useValue: Object.create(null) },
    );
    const node = cluster.node('app');
    const { bus, rpc } = cluster.node('other');
    await cluster.pass(100);
    for (const state of ['online', 'offline', 'silent']) bus.publish(`/device/b1/${state}`, {});
    assert.equal((await cluster.settle(bus.request('/name', {}))).value, 'app');
    assert.equal(await cluster.settle(rpc.client(names).own()), 'app');
    await cluster.settle(app.close());
    assert.deepEqual(app.get(Handlers).topics, ['/device/b1/online', '/device/b1/offline']);
    assert.equal(node.state, 'stopped');
  });

  it('passes methods the values parsed by the schemas of an event and of a contract', async () => {
    const digits = z.string().transform(Number);
    const paid = defineEvent('/{site}/{id}/paid', digits);
    const prices = defineService('prices', {
      version: '1.0.0',
      methods: { of: call({ input: digits, output: digits }) },
    });
    const got: [string, number][] = [];
    @Injectable()
    @Serve(prices)
    class Billing {
      of(id: number): string {
        return String(id + 1);
      }

      @Subscribe(paid, { where: { site: 'north' } })
      note({ captures, value }: DefinedEvent<'id', number>): void {
        got.push([captures.id, value]);
      }

      // @ts-expect-error -- the value is a number
      @Subscribe(paid, { where: { site: 'west' } })
      wrong({ value }: DefinedEvent<'id', string>): string {
        return value;
      }
    }
    const app = await start(Billing);
    const { bus, rpc } = cluster.node('other');
    await cluster.pass(100);
    bus.publish('/north/bad/paid', 1);
    for (const site of ['north', 'south']) paid.publish(bus, { site, id: 'a/b' }, '7');
    assert.equal(await cluster.settle(rpc.client(prices).of('7')), 8);
    await cluster.settle(app.close());
    assert.deepEqual(got, [['a/b', 7]]);
  });

  it('lets a running call end before it destroys a provider', async () => {
    const steps: string[] = [];
    @Injectable()
    @Serve(names)
    class Slow {
      async own(): Promise<string> {
        steps.push('begun');
        await sleep(cluster.node('other').parts.clock, 1000);
        steps.push('ended');
        return 'app';
      }

      onModuleDestroy(): void {
        steps.push('destroyed');
      }
    }
    const app = await start(Slow);
    await cluster.pass(100);
    const answer = cluster.node('other').rpc.client(names).own();
    await cluster.until(() => steps.length > 0);
    await cluster.settle(app.close());
    assert.deepEqual([steps, await cluster.settle(answer)], [['begun', 'ended', 'destroyed'], 'app']);
  });

  it('does not wait for the handler of a consumer that closes the application', async () => {
    const node = await cluster.settle(cluster.stop('app').then(() => cluster.start('app', { data: 'data' })));
    const app = await start(Handlers);
    const orders = await cluster.settle(node.streams.define('orders'));
    await cluster.settle(orders.append(1));
    orders.consumer('billing').handle(() => app.close());
    await cluster.until(() => node.state === 'stopped', 2000);
  });

  it('delivers no remote event to a destroyed provider, and loses no event of a group', async () => {
    const [node, other] = [cluster.node('app'), cluster.node('other')];
    const group = { name: 'billing', strategy: 'random' } as const;
    const seen = new Set<unknown>();
    const late: unknown[] = [];
    @Injectable()
    class Busy {
      #isDestroyed = false;

      @Subscribe('/order', { group })
      @Subscribe('/news')
      async handle({ topic, value }: BusEvent): Promise<void> {
        await sleep(node.parts.clock, 100);
        if (topic === '/order') seen.add(value);
        if (this.#isDestroyed) late.push(value);
      }

      async onModuleDestroy(): Promise<void> {
        this.#isDestroyed = true;
        await sleep(node.parts.clock, 500);
      }
    }
    const app = await start(Busy);
    other.bus.subscribe('/order', ({ value }) => void seen.add(value), { group });
    await cluster.pass(100);
    let count = 0;
    const publishing = (async () => {
      for (; node.state === 'running'; await sleep(other.parts.clock, 20)) {
        for (const { bus } of [node, other]) bus.publish('/order', count++);
        other.bus.publish('/news', 'news');
      }
    })();
    await cluster.settle(Promise.all([app.close(), publishing]));
    assert.deepEqual([late, seen.size], [[], count]);
  });

  it('keeps events, requests and objects available to an HTTP request that is open at shutdown', async () => {
    const node = cluster.node('app');
    const cart = defineObject('cart', { state: {}, methods: { pay: () => 'paid' } });
    await cluster.settle(node.objects.define(cart).then(() => node.objects.get(cart, 'one').pay()));
    const [opened, closing] = [new Subject<void>(), new Subject<void>()];
    const root = { module: Object, imports: [ScalebusModule.forRoot(node)], providers: [Handlers] };
    const { app, url } = await startHttpApp(root, async () => {
      opened.next();
      await firstValueFrom(closing);
      node.bus.publish('/device/a/online', 1);
      return [(await node.bus.request('/name', 1)).value, await node.objects.get(cart, 'one').pay()].join();
    });
    const { topics } = app.get(Handlers);
    const answer = fetch(url).then((response) => response.text());
    await firstValueFrom(opened);
    const serverClosed = once(app.getHttpServer(), 'close');
    const closed = app.close();
    await cluster.until(() => !app.getHttpServer().listening);
    closing.next();
    await cluster.pass(1000);
    assert.deepEqual([await answer, topics], ['app,paid', ['/device/a/online']]);
    await serverClosed;
    await cluster.settle(closed);
  });

  it('lets an open HTTP request call its services, and only then runs onModuleDestroy', async () => {
    const node = cluster.node('app');
    const steps: string[] = [];
    const own = (): Promise<string> => node.rpc.client(names).own(undefined, { timeoutMs: 1000 });
    @Injectable()
    @Serve(names)
    class Database {
      own(): string {
        steps.push('called');
        return 'app';
      }

      async onModuleDestroy(): Promise<void> {
        steps.push('destroyed');
        steps.push(await own().catch(String));
      }
    }
    const opened = new Subject<void>();
    const root = { module: Object, imports: [ScalebusModule.forRoot(node)], providers: [Database] };
    const { app, url } = await startHttpApp(root, async () => {
      opened.next();
      await sleep(node.parts.clock, 1000);
      return own();
    });
    const answer = fetch(url);
    await firstValueFrom(opened);
    const serverClosed = once(app.getHttpServer(), 'close');
    const closed = app.close();
    await cluster.until(() => !app.getHttpServer().listening);
    await cluster.pass(3000);
    const response = await answer;
    assert.deepEqual([await response.text(), steps], ['app', ['called', 'destroyed', 'called', 'app']]);
    assert.equal(response.headers.get('connection'), 'close');
    await serverClosed;
    await cluster.settle(closed);
  });

  it('takes its node from another provider, and lets a test override a client', async () => {
    @Injectable()
    class Caller {
      readonly client: unknown;

      constructor(@InjectClient(names) client: unknown) {
        this.client = client;
      }
    }
    const given = { provide: 'given', useValue: cluster.node('app') };
    const module = ScalebusModule.forRootAsync({
      imports: [{ module: Map, providers: [given], exports: [given] }],
      inject: ['given'],
      useFactory: (node: ClusterNode) => node,
    });
    const providers = [Handlers, Caller, { provide: clientToken(names), useValue: 'a stand-in' }];
    const app = await NestFactory.createApplicationContext(
      { module: Object, imports: [module], providers },
      { logger: false, abortOnError: false },
    );
    assert.deepEqual([app.get(Handlers).own(), app.get(Caller).client], ['app', 'a stand-in']);
  });

  it('starts the handlers after all onModuleInit hooks', async () => {
    const { bus } = cluster.node('app');
    const receivers: number[] = [];
    const probe = (): void => void receivers.push(bus.publish('/device/b1/online', {}).local);
    await start(Handlers, { provide: 'probe', useValue: { onModuleInit: () => Promise.resolve().then(probe) } });
    probe();
    assert.deepEqual(receivers, [0, 1]);
  });

  it('handles its queued events first, then ends its services, and then the node', async () => {
    const node = cluster.node('app');
    const steps: string[] = [];
    @Injectable()
    class Slow {
      @Subscribe('/slow', { concurrencyMax: 1 })
      async handle({ value }: BusEvent): Promise<void> {
        await sleep(node.parts.clock, 500);
        steps.push(`handled ${String(value)}`);
      }

      beforeApplicationShutdown(): void {
        steps.push(`${node.state} with ${node.rpc.instances(names).length} services`);
      }
    }
    const app = await start(Handlers, Slow);
    node.bus.publishMany('/slow', [1, 2]);
    await cluster.settle(app.close());
    assert.deepEqual(steps, ['handled 1', 'handled 2', 'running with 0 services']);
  });

  for (const scope of [Scope.REQUEST, Scope.TRANSIENT]) {
    it(`refuses a handler with the scope ${Scope[scope]}`, async () => {
      await assert.rejects(start({ provide: Handlers, useClass: Handlers, scope }), /Handlers .* default scope/);
    });
  }
});
