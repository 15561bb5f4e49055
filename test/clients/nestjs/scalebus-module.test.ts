import assert from 'node:assert/strict';
import { type INestApplicationContext, Injectable, type Provider, Scope, UseGuards } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { type BusEvent, call, type ClusterNode, defineService } from 'scalebus';
import { clientToken, InjectClient, InjectNode, Respond, ScalebusModule, Serve, Subscribe } from 'scalebus/nestjs';
import { SimCluster } from 'scalebus/testing';
import { sleep } from '../../../src/core/time/waiting.js';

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

  it('takes its node from another provider, and a replaced client from a test', async () => {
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

  it('runs no guard for a handler', async () => {
    @Injectable()
    class Guarded {
      @UseGuards({ canActivate: () => false })
      @Respond('/open')
      open(): string {
        return 'open';
      }
    }
    await start(Guarded);
    assert.equal((await cluster.settle(cluster.node('app').bus.request('/open', {}))).value, 'open');
  });

  it('starts the handlers after all hooks onModuleInit', async () => {
    const { bus } = cluster.node('app');
    const receivers: number[] = [];
    const probe = (): void => void receivers.push(bus.publish('/device/b1/online', {}).local);
    await start(Handlers, { provide: 'probe', useValue: { onModuleInit: () => Promise.resolve().then(probe) } });
    probe();
    assert.deepEqual(receivers, [0, 1]);
  });

  it('ends its services first, and the node after its queued events', async () => {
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
    assert.deepEqual(steps, ['running with 0 services', 'handled 1', 'handled 2']);
  });

  for (const scope of [Scope.REQUEST, Scope.TRANSIENT]) {
    it(`refuses a handler with the scope ${Scope[scope]}`, async () => {
      await assert.rejects(start({ provide: Handlers, useClass: Handlers, scope }), /Handlers .* default scope/);
    });
  }
});
