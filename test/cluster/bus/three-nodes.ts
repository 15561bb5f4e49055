import { createClusterBus, type ClusterBus } from '../../../src/cluster/bus/cluster/create-cluster-bus.ts';
import type { ClusterBusOptions } from '../../../src/cluster/bus/options.ts';
import type { EventBusOptions } from '../../../src/cluster/bus/event-bus.ts';
import type { BusHooks } from '../../../src/cluster/bus/hooks.ts';
import { SharedTables } from '../../../src/cluster/table/shared-tables.ts';
import { createMsgpackCodec } from '../../../src/io/codec/msgpack-codec.ts';
import { type Logger, silentLogger } from '../../../src/base/logger.ts';
import type { LaneCodec } from '../../../src/io/codec/api.ts';
import type { Metrics } from '../../../src/io/metrics/api.ts';
import { noMetrics } from '../../../src/io/metrics/no-metrics.ts';
import { MemoryLinks, type MemoryLinksOptions, type MemoryNode } from '../../testing/memory-links.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

/** How its nodes are made. */
export interface TestClusterOptions extends EventBusOptions, ClusterBusOptions {
  readonly links?: MemoryLinksOptions;
  readonly codecOf?: (name: string) => LaneCodec;
  readonly hooksOf?: (name: string) => BusHooks;
  readonly metricsOf?: (name: string) => Metrics;
  readonly exposeStacks?: boolean;
  readonly logger?: Logger;
}

/** Buses of several nodes on memory links and one simulated timeline. */
export class TestCluster {
  readonly sim: Simulator;
  readonly hub: MemoryLinks;
  readonly #buses = new Map<string, ClusterBus>();
  readonly #tables = new Map<string, SharedTables>();
  readonly #memberships = new Map<string, MemoryNode['membership']>();
  readonly #options: TestClusterOptions;

  constructor(seed = 1, options: TestClusterOptions = {}) {
    this.sim = new Simulator({ seed });
    this.hub = new MemoryLinks(this.sim, options.links);
    this.#options = options;
  }

  bus(name: string): ClusterBus {
    const bus = this.#buses.get(name);
    if (bus === undefined) throw new Error(`no node ${name}`);
    return bus;
  }

  async add(...names: readonly string[]): Promise<void> {
    for (const name of names) await this.#start(name, this.hub.add(name));
    await this.sim.runAsync(100);
  }

  async restart(name: string): Promise<void> {
    await this.#end(name);
    await this.#start(name, this.hub.restart(name));
  }

  async kill(name: string): Promise<void> {
    await this.#end(name);
    this.hub.remove(name, 'failed');
  }

  /** Makes one node suspect another. */
  suspect(observer: string, name: string): void {
    this.#tell('suspect', observer, name);
  }

  /** Reports to one node that the metadata of its suspect has changed. */
  updateSuspect(observer: string, name: string): void {
    const membership = this.#memberships.get(observer);
    const member = membership?.findMember(name);
    if (member !== undefined) membership?.notifyOnly({ kind: 'updated', member: { ...member, status: 'suspect' } });
  }

  /** Ends a suspicion. */
  trust(observer: string, name: string): void {
    this.#tell('alive', observer, name);
  }

  /** Makes one node see another as failed, and then find it again with the same epoch. */
  forget(observer: string, name: string): void {
    const membership = this.#memberships.get(observer);
    const member = membership?.findMember(name);
    if (membership === undefined || member === undefined) return;
    membership.update('failed', member);
    membership.update('joined', member);
  }

  async stop(): Promise<void> {
    for (const name of this.#buses.keys()) await this.#end(name);
    this.hub.stop();
  }

  #tell(kind: 'suspect' | 'alive', observer: string, name: string): void {
    const membership = this.#memberships.get(observer);
    const member = membership?.findMember(name);
    if (membership !== undefined && member !== undefined) membership.update(kind, member);
  }

  async #end(name: string): Promise<void> {
    await this.#buses.get(name)?.stop();
    await this.#tables.get(name)?.stop();
    this.#buses.delete(name);
  }

  async #start(name: string, node: ReturnType<MemoryLinks['add']>): Promise<void> {
    const { links, membership, id } = node;
    this.#memberships.set(name, membership);
    const { codecOf, hooksOf, metricsOf, exposeStacks = false, logger = silentLogger } = this.#options;
    const metrics = metricsOf?.(name) ?? noMetrics;
    const shared = { links, membership, clock: this.sim, logger, metrics };
    const tables = new SharedTables(shared);
    const random = this.sim.random.fork(`${name}@${id.epoch}`);
    const codec = codecOf?.(name) ?? createMsgpackCodec();
    const hooks = hooksOf?.(name);
    const options = hooks === undefined ? this.#options : { ...this.#options, hooks };
    const bus = createClusterBus({ ...shared, tables, random, self: id, codec, exposeStacks }, options);
    this.#tables.set(name, tables);
    this.#buses.set(name, bus);
    await tables.start();
    await bus.start();
  }
}
