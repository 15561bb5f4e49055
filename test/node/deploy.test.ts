import assert from 'node:assert/strict';
import { sleep } from '../../src/base/time/waiting.ts';
import { hostOf } from '../../src/host/host-of.ts';
import { call, type ClusterNode, defineObject, defineService } from '../../src/index.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';

type Send = (id: string) => Promise<unknown>;

const names = ['a', 'b', 'c'];
const shop = defineService('shop', {
  version: '1.0.0',
  methods: { order: call<string>(), price: call<string, number>() },
});
const group = { name: 'shop', strategy: 'random' } as const;

/** The workload of deploy.slow.test.ts. Each handler takes a lock, calls on, and stores what it has done. */
class Deploy {
  readonly cluster: SimCluster;
  readonly faults: string[] = [];
  readonly sent: string[] = [];
  readonly handled: string[] = [];
  readonly stored = new Set<unknown>();
  isLoading = true;
  #holders = 0;

  constructor(seed: number) {
    this.cluster = new SimCluster(seed, [...names, 'home']);
  }

  async start(name: string): Promise<void> {
    const registry = { voters: names.map((voter) => `${voter}:7700`) };
    const node = await this.cluster.start(name, { data: '/data', registry, drain: '20s' });
    const done = await node.streams.define('done', { copies: 3 });
    const work = async (id: unknown): Promise<void> => {
      this.handled.push(String(id));
      const lock = await node.registry.lock('books');
      try {
        if (++this.#holders > 1) this.faults.push('two hold the lock');
        await this.#pause(40);
        await node.rpc.client(shop).price('tea');
        if (!lock.isHeld) this.faults.push(`${name} has lost the lock`);
      } finally {
        this.#holders -= 1;
        await lock.release();
      }
      await done.append(id);
    };
    node.rpc.register(shop, { order: work, price: () => 1 });
    node.bus.subscribe('/order', ({ value }) => work(value), { group });
    node.bus.respond('/question', ({ value }) => work(value), { group });
    (await node.streams.define('orders', { copies: 3 })).consumer('billing').handle(({ value }) => work(value));
    await node.jobs.define('bill', {}, ({ id }) => work(id));
    await node.objects.define(defineObject('cart', { state: {}, methods: { pay: (_cart, id: string) => work(id) } }));
  }

  /** The sender of each kind has one piece of work open. Rejects if a call fails. */
  async load(leader: ClusterNode): Promise<void> {
    const orders = await leader.streams.open('orders');
    (await leader.streams.open('done')).consumer('test').handle(({ value }) => void this.stored.add(value));
    const cart = (id: string): Record<string, Send | undefined> => leader.objects.get('cart', id);
    const senders = Object.entries<Send>({
      call: (id) => leader.rpc.invoke('shop', 'order', id),
      event: async (id) => leader.bus.publish('/order', id),
      request: (id) => leader.bus.request('/question', id),
      consumer: (id) => orders.append(id),
      job: (id) => leader.jobs.start('bill', { id }),
      object: async (id) => cart(id)['pay']?.(id),
    });
    await Promise.all(senders.map(([kind, send]) => this.#keepSending(kind, send)));
  }

  async #keepSending(kind: string, send: Send): Promise<void> {
    while (this.isLoading) {
      const id = `${kind}-${this.sent.length}`;
      this.sent.push(id);
      await send(id);
      while (!this.stored.has(id)) await this.#pause(50);
    }
  }

  #pause(ms: number): Promise<void> {
    return sleep(this.cluster.simulator, ms);
  }
}

describe('a rolling restart of three simulated nodes under load', () => {
  for (const seed of [1, 2, 3]) {
    it(`fails no call, handles everything once, and never gives a lock two holders (sim seed ${seed}) @slow`, async () => {
      const deploy = new Deploy(seed);
      const { cluster, stored } = deploy;
      const { random } = cluster.simulator;
      await cluster.settle(Promise.all(names.map((name) => deploy.start(name))));
      // Other nodes learn of the voters only when these have founded the registry.
      await cluster.settle(cluster.node('a').registry.get('/load'));
      const leader = await cluster.settle(cluster.start('home'));
      await cluster.settle(leader.rpc.whenAvailable(shop));
      const letRun = (count = stored.size + 6 + random.below(12)): Promise<void> =>
        cluster.until(() => stored.size > count);
      const restartAll = async (): Promise<void> => {
        for (const name of names) {
          await letRun();
          // As NestJS does, which then waits for its HTTP requests.
          if (seed === 3) {
            await cluster.settle(hostOf(cluster.node(name)).endHandlers());
            await cluster.pass(1000);
          }
          await cluster.settle(cluster.stop(name));
          await cluster.pass(random.below(seed === 2 ? 2500 : 300));
          await cluster.settle(deploy.start(name));
        }
        await letRun();
        deploy.isLoading = false;
      };
      const load = deploy.load(leader);
      await Promise.race([load, restartAll()]);
      await cluster.settle(load);
      await cluster.pass(1000);
      assert.deepEqual(deploy.faults, []);
      assert.deepEqual(deploy.handled.toSorted(), deploy.sent.toSorted());
    });
  }
});
