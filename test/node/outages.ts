import { call, defineService, lan, local, type NodeOptions } from '../../src/index.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { sleep } from '../../src/base/time/waiting.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';

/** The profiles for which the times are promised. */
export const profiles = { local: local(), lan: lan() };

/** A service that each node offers under its own name. */
export const echoOf = (name: string) =>
  defineService(`echo-${name}`, { version: '1.0.0', methods: { say: call<string, string>() } });

/** A cluster, and its nodes in the order: the leader of the registry, then the others. */
export interface Voters {
  readonly cluster: SimCluster;
  readonly byRole: () => readonly string[];
}

/** Whole simulated nodes that are voters and answer calls. */
export async function startNodes(
  seed: number,
  names: readonly string[],
  optionsOf: (name: string) => NodeOptions = () => ({}),
): Promise<Voters> {
  const cluster = new SimCluster(seed, names);
  const registry = { voters: names.map((name) => `${name}:7700`) };
  const seeds = registry.voters;
  let leader = '';
  const start = (name: string) => {
    const info = (text: string): void => {
      if (text === 'this node leads the registry') leader = name;
    };
    return cluster.start(name, {
      data: 'data',
      seeds,
      registry,
      logger: { ...silentLogger, info },
      ...optionsOf(name),
    });
  };
  const nodes = await cluster.settle(Promise.all(names.map(start)));
  for (const node of nodes) {
    node.rpc.register(echoOf(node.name), { say: (text) => text });
    node.bus.respond(`/ask/${node.name}`, () => 'answer');
  }
  await cluster.until(() => nodes.every((node) => node.registry.state === 'connected'));
  await cluster.pass(1000 + ((seed * 377) % 2000));
  return { cluster, byRole: () => [leader, ...names.filter((name) => name !== leader)] };
}

/** Repeats an operation, one at a time, and measures the longest time without a success. */
export class Outage {
  readonly failures: unknown[] = [];
  readonly #cluster: SimCluster;
  #succeededAt: number;
  #longestMs = 0;

  constructor(cluster: SimCluster, operation: () => Promise<unknown>) {
    this.#cluster = cluster;
    this.#succeededAt = cluster.simulator.now();
    void this.#repeat(operation);
  }

  get longestMs(): number {
    return Math.round(Math.max(this.#longestMs, this.#cluster.simulator.now() - this.#succeededAt));
  }

  async #repeat(operation: () => Promise<unknown>): Promise<void> {
    const { simulator } = this.#cluster;
    for (;;) {
      const [result] = await Promise.allSettled([operation()]);
      if (result.status === 'rejected') this.failures.push(result.reason);
      else [this.#longestMs, this.#succeededAt] = [this.longestMs, simulator.now()];
      await sleep(simulator, 100);
    }
  }
}

/** Calls, requests on the bus and writes to the registry, from one node to another. */
export function useAll(cluster: SimCluster, from: string, to: string): Record<'calls' | 'events' | 'writes', Outage> {
  const { rpc, bus, registry } = cluster.node(from);
  const client = rpc.client(echoOf(to));
  return {
    calls: new Outage(cluster, () => client.say('hello')),
    events: new Outage(cluster, () => bus.request(`/ask/${to}`, 1)),
    writes: new Outage(cluster, () => registry.put(`/${from}`, 'value')),
  };
}

/** The faults that take one node away, for this long. They end with `heal`. */
export const absences = {
  pause: (cluster: SimCluster, name: string, durationMs: number) =>
    cluster.network.machine(name).loop.pause(durationMs),
  cut: (cluster: SimCluster, name: string) => cluster.network.faults.isolate(name),
  deaf: (cluster: SimCluster, name: string) => {
    for (const other of cluster.running) cluster.network.faults.cut(other, name);
  },
  mute: (cluster: SimCluster, name: string) => {
    for (const other of cluster.running) cluster.network.faults.cut(name, other);
  },
};

/** Lets time pass until the condition holds, and returns how long that took. */
export async function timeUntil(cluster: SimCluster, condition: () => boolean): Promise<number> {
  const from = cluster.simulator.now();
  await cluster.until(condition);
  return Math.round(cluster.simulator.now() - from);
}

/** Says whether no other node counts on this one any more. */
export function isRemoved(cluster: SimCluster, name: string): boolean {
  const others = cluster.running.filter((other) => other !== name);
  return others.every(
    (other) =>
      !cluster
        .node(other)
        .members()
        .some((member) => member.name === name),
  );
}

/** The time until every node has called every other one, and has written to the registry. */
export async function timeToWork(cluster: SimCluster): Promise<number> {
  const { running, simulator } = cluster;
  const repeat = async (operation: () => Promise<unknown>): Promise<void> => {
    while ((await Promise.allSettled([operation()]))[0].status === 'rejected') await sleep(simulator, 100);
  };
  const all = running.flatMap((from) => {
    const { rpc, registry } = cluster.node(from);
    return [...running.map((to) => () => rpc.client(echoOf(to)).say('hello')), () => registry.put('/k', 'value')];
  });
  const from = simulator.now();
  await cluster.settle(Promise.all(all.map(repeat)));
  return Math.round(simulator.now() - from);
}
