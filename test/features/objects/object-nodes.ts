import assert from 'node:assert/strict';
import {
  type ClusterNode,
  defineObject,
  type NodeOptions,
  type ObjectType,
  type KeyedObject,
  type ObjectView,
  type ObjectClient,
} from '../../../src/index.ts';
import type { Placement } from '../../../src/state/placement/api.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';
import { placementOf } from '../../../src/state/placement/feature.ts';

/** A number for each key. */
export const counter: ObjectType<
  number,
  { add: (object: KeyedObject<number>, count: number) => number },
  { value: (object: ObjectView<number>) => number }
> = defineObject('counter', {
  state: 0,
  slots: 16,
  methods: { add: (object, count: number) => (object.state += count) },
  reads: { value: ({ state }) => state },
});

/** Simulated nodes that define one type of objects. */
export class ObjectNodes<State, Methods, Reads> {
  readonly cluster: SimCluster;
  readonly #type: ObjectType<State, Methods, Reads>;
  readonly #placements = new Map<string, Placement>();

  constructor(type: ObjectType<State, Methods, Reads>, seed = 1) {
    this.cluster = new SimCluster(seed, ['a', 'b', 'c', 'd']);
    this.#type = type;
  }

  /** Starts nodes with the type, and waits until they are calm. Each letter is a name. */
  async start(names: string, options: NodeOptions = {}): Promise<this> {
    for (const name of names) {
      const node = await this.startCaller(name, options);
      await this.cluster.settle(node.objects.define(this.#type));
      this.#placements.set(name, await placementOf(node));
    }
    await this.calm();
    return this;
  }

  /** Starts a node without the type. */
  startCaller(name: string, options: NodeOptions = {}): Promise<ClusterNode> {
    return this.cluster.settle(this.cluster.start(name, options));
  }

  get(from: string, key: string): ObjectClient<ObjectType<State, Methods, Reads>> {
    return this.cluster.node(from).objects.get(this.#type, key);
  }

  /** The owner of a key, and another node. */
  place(key: string): { readonly owner: string; readonly other: string } {
    const owner = this.#running[0]?.explain(`object:${this.#type.name}`, key).owner;
    const other = this.cluster.running.find((name) => name !== owner);
    assert.ok(owner !== undefined && other !== undefined);
    return { owner, other };
  }

  settle<T>(promise: Promise<T>): Promise<T> {
    return this.cluster.settle(promise);
  }

  /** Waits until each node owns its slots, with complete copies. */
  async calm(): Promise<void> {
    for (let waitedMs = 0; waitedMs < 120_000; waitedMs += 250) {
      const infos = this.#running.flatMap((placement) => placement.info());
      const isOwned = infos.reduce((sum, { owned }) => sum + owned, 0) === infos[0]?.slots;
      await this.cluster.pass(250);
      if (isOwned && infos.every(({ owned, incomplete, moving }) => owned > 0 && incomplete + moving === 0)) return;
    }
    assert.fail(`not calm: ${JSON.stringify(this.#running.map((placement) => placement.info()))}`);
  }

  get #running(): readonly Placement[] {
    return this.cluster.running.flatMap((name) => this.#placements.get(name) ?? []);
  }
}

/** A promise that the test resolves. */
export function createGate(): { readonly opened: Promise<void>; readonly open: () => void } {
  let open = (): void => undefined;
  const opened = new Promise<void>((resolve) => (open = resolve));
  return { opened, open };
}

/** The numbers from 1 to `count`. */
export function upTo(count: number): number[] {
  return Array.from({ length: count }, (_, index) => index + 1);
}
