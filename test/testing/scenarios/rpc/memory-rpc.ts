import { must } from '../../../../src/base/assert.ts';
import type { Clock } from '../../../../src/base/clock.ts';
import { type Logger, silentLogger } from '../../../../src/base/logger.ts';
import type { Random } from '../../../../src/base/random.ts';
import { SharedTables } from '../../../../src/cluster/table/shared-tables.ts';
import type { RpcOptions } from '../../../../src/cluster/rpc/rpc-options.ts';
import { NodeRpc } from '../../../../src/cluster/rpc/node-rpc.ts';
import type { Codec } from '../../../../src/io/codec/api.ts';
import type { Metrics } from '../../../../src/io/metrics/api.ts';
import { MemoryLinks, type MemoryLinksOptions, type MemoryNode } from '../../memory-links.ts';
import { noMetrics } from '../../../../src/io/metrics/no-metrics.ts';
import { jsonCodec } from '../../../../src/io/codec/json-codec.ts';
import { toForeignCodec } from '../../../../src/cluster/rpc/foreign-codec.ts';

export interface MemoryRpcOptions {
  readonly links?: MemoryLinksOptions;
  readonly rpc?: RpcOptions;
  /** @defaultValue JSON */
  readonly codec?: Codec;
  /**
   * Codecs for clients that are not nodes.
   * @defaultValue JSON
   */
  readonly foreignCodecs?: readonly Codec[];
  /** @defaultValue a logger that writes nothing */
  readonly logger?: Logger;
  readonly metrics?: Metrics;
}

/** One node with its links, tables and RPC module. */
export interface MemoryRpcNode {
  readonly node: MemoryNode;
  readonly tables: SharedTables;
  readonly rpc: NodeRpc;
}

/**
 * A test cluster whose nodes run only the RPC module and the replicated tables in which they announce their services.
 * They call each other over in-memory links, on one clock. Faults are injected through `hub`.
 */
export class MemoryRpc {
  readonly hub: MemoryLinks;
  readonly nodes: Map<string, MemoryRpcNode> = new Map();
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #options: MemoryRpcOptions;

  constructor(clock: Clock, random: Random, options: MemoryRpcOptions = {}) {
    this.#clock = clock;
    this.#random = random;
    this.#options = options;
    this.hub = new MemoryLinks(clock, options.links);
  }

  /** Adds a node and starts its modules. */
  add(name: string, rpc: RpcOptions = {}, tags: Readonly<Record<string, string>> = {}): Promise<MemoryRpcNode> {
    return this.#start(this.hub.add(name), rpc, tags);
  }

  /** Returns the running node with this name. */
  get(name: string): MemoryRpcNode {
    return must(this.nodes.get(name), `a node ${name}`);
  }

  /** Crashes a node: its links break and its calls stop. */
  async crash(name: string): Promise<void> {
    const { rpc, tables } = this.get(name);
    this.nodes.delete(name);
    this.hub.remove(name);
    await rpc.stop();
    await tables.stop();
  }

  /** Shuts a node down gracefully. */
  async leave(name: string, drainMs: number): Promise<void> {
    const { rpc, tables } = this.get(name);
    await rpc.withdraw(drainMs);
    rpc.refuse();
    await rpc.finish(drainMs);
    await rpc.stop();
    await tables.stop();
    this.nodes.delete(name);
    this.hub.remove(name, 'left');
  }

  /** Stops all nodes and links. */
  async stop(): Promise<void> {
    for (const { rpc, tables } of this.nodes.values()) {
      await rpc.stop();
      await tables.stop();
    }
    this.hub.stop();
  }

  async #start(
    node: MemoryNode,
    rpcOptions: RpcOptions,
    tags: Readonly<Record<string, string>>,
  ): Promise<MemoryRpcNode> {
    const { links, membership } = node;
    const metrics = this.#options.metrics ?? noMetrics;
    const shared = { links, membership, clock: this.#clock, metrics, logger: this.#options.logger ?? silentLogger };
    const tables = new SharedTables(shared);
    const codec = this.#options.codec ?? toForeignCodec(jsonCodec);
    const foreignCodecs = this.#options.foreignCodecs ?? [jsonCodec];
    const rpc = new NodeRpc(
      { ...shared, tables, codec, foreignCodecs, tags, random: this.#random.fork(`rpc ${node.id.name}`) },
      { ...this.#options.rpc, ...rpcOptions },
    );
    await tables.start();
    await rpc.start();
    const running = { node, tables, rpc };
    this.nodes.set(node.id.name, running);
    return running;
  }
}
