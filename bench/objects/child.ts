/** A node of the objects bench. It owns objects and serves a plain service with the same work, or it calls them. */
import assert from 'node:assert/strict';
import { pathToFileURL } from 'node:url';
import type { NodePlacement } from '../../src/state/placement/node-placement.ts';
import type * as Package from '../../src/index.ts';
import type { Actor, Roles } from '../harness/agent.ts';
import { closedLoop, type LoopResult } from '../harness/closed-loop.ts';
import { packageEntry } from '../harness/paths.ts';
import { Samples } from '../harness/samples.ts';
import { placementOf } from '../../src/state/placement/feature.ts';

const { call, createNode, defineObject, defineService } = (await import(
  pathToFileURL(packageEntry).href
)) as typeof Package;

/** How a node starts. */
export interface ObjectNodeOptions {
  readonly name: string;
  readonly seeds: readonly string[];
  readonly idleMs: number;
}

/** What a caller does. `plain` calls the service. */
export interface LoadOptions {
  readonly work: 'plain' | 'read' | 'change';
  readonly seconds: number;
  readonly concurrency: number;
  readonly keys: number;
}

const order = defineObject('order', {
  state: { paid: 0, note: '' },
  methods: {
    pay: ({ state }, amount: number) => (state.paid += amount),
    fill: ({ state }, bytes: number) => void (state.note = 'x'.repeat(bytes)),
  },
  reads: { quote: ({ state }, price: number) => price + state.paid, size: ({ state }) => state.note.length },
});

const orders = defineService('orders', {
  version: '1.0.0',
  methods: { quote: call<{ key: string; price: number }, number>() },
});
const keyOf = (index: number): string => `order-${index.toString()}`;

/** One role: a node. */
export const roles: Roles = {
  node: async ({ name, seeds, idleMs }: ObjectNodeOptions): Promise<Actor> => {
    const node = createNode({ name, seeds, host: '127.0.0.1', port: 0 });
    await node.start();
    const placement = await placementOf(node);
    const caller = new Caller(node);
    const verbs = {
      define: async () => {
        await node.objects.define(order.name, { ...order.definition, idleMs });
        const states = new Map(Array.from({ length: 1000 }, (_, index) => [keyOf(index), { paid: 0 }]));
        node.rpc.register(orders, { quote: ({ key, price }) => price + (states.get(key)?.paid ?? 0) });
      },
      // Counting the records too would take the node more time than the move.
      info: () => (placement as NodePlacement).countSlots()[0],
      types: () => node.rpc.invoke('scalebus.objects', 'types', undefined, { node: name }),
      memory: () => {
        globalThis.gc?.();
        globalThis.gc?.();
        const { heapUsed, external } = process.memoryUsage();
        return heapUsed + external;
      },
      load: (options: LoadOptions) => caller.load(options),
      fill: ({ keys, bytes }: Filling) => forKeys(keys, (key) => node.objects.get(order, key).fill(bytes)),
      check: (filling: Filling) => caller.check(filling),
      probe: (keys: number) => caller.probe(keys),
      delays: () => caller.endProbe(),
    };
    return { info: node.address, verbs, stop: () => node.stop() };
  },
};

interface Filling {
  readonly keys: number;
  readonly bytes: number;
}

class Caller {
  readonly #node: Package.ClusterNode;
  readonly #samples = new Samples();
  readonly #probes: Promise<void>[] = [];
  #timer: NodeJS.Timeout | undefined;
  #paid = 0;

  constructor(node: Package.ClusterNode) {
    this.#node = node;
  }

  async load({ work, seconds, concurrency, keys }: LoadOptions): Promise<LoopResult> {
    const { objects, rpc } = this.#node;
    const client = rpc.client(orders);
    const send = {
      plain: (key: string) => client.quote({ key, price: 7 }),
      read: (key: string) => objects.get(order, key).quote(7),
      change: (key: string) => objects.get(order, key).pay(1),
    }[work];
    const result = await closedLoop((key, answered, failed) => void send(key as string).then(answered, failed), {
      concurrency,
      seconds,
      samples: this.#samples,
      pool: Array.from({ length: keys }, (_, index) => keyOf(index)),
      isRight: (_key, got) => (work === 'change' ? Number(got) > 0 : got === 7),
    });
    assert.equal(result.failed + result.wrong + result.hanging, 0, result.failure);
    if (work === 'change') this.#paid += result.opsWithDrain;
    return result;
  }

  /** Every object has its size, and every confirmed payment is there once. */
  async check({ keys, bytes }: Filling): Promise<void> {
    let sum = 0;
    await forKeys(keys, async (key) => {
      const object = this.#node.objects.get(order, key);
      const [size, paid] = await Promise.all([object.size(), object.quote(0)]);
      assert.equal(size, bytes);
      sum += paid;
    });
    assert.equal(sum, this.#paid);
  }

  /** Makes a change each millisecond, whether earlier ones were answered or not. A delay counts from the planned time. */
  probe(keys: number): void {
    let dueAt = performance.now();
    const pay = async (since: number): Promise<void> => {
      this.#paid += 1;
      await this.#node.objects.get(order, keyOf((this.#paid * 7919) % keys)).pay(1);
      this.#samples.add((performance.now() - since) * 1000);
    };
    clearInterval(this.#timer);
    this.#samples.reset();
    this.#timer = setInterval(() => {
      for (; dueAt <= performance.now(); dueAt += 1) this.#probes.push(pay(dueAt));
    }, 1);
  }

  async endProbe(): Promise<LoopResult['delays']> {
    clearInterval(this.#timer);
    await Promise.all(this.#probes);
    return this.#samples.percentiles();
  }
}

async function forKeys(count: number, visit: (key: string) => Promise<void>): Promise<void> {
  let next = 0;
  const work = async (): Promise<void> => {
    while (next < count) await visit(keyOf(next++));
  };
  await Promise.all(Array.from({ length: 512 }, work));
}
