import { crc32 } from 'node:zlib';
import { addressToText } from '../base/address.js';
import { adaptLogger } from '../io/nodejs/choose-logger.js';
import { ClusterError } from '../base/errors.js';
import type { WireVersions } from '../base/limits.js';
import { completeLogger, silentLogger } from '../base/logger.js';
import type { Random } from '../base/random.js';
import type { ClusterNode } from '../node/cluster-node.js';
import { createNodeIn } from '../node/create-node.js';
import type { NodeEnvironment, OpenStorage } from '../host/environment.js';
import { deflateAtOnce } from '../io/nodejs/deflate.js';
import { NodeCipher } from '../io/nodejs/node-cipher.js';
import { createOptionSources } from '../node/node-environment.js';
import { blockingScrypt } from '../io/nodejs/node-scrypt.js';
import { NodeSecrets } from '../io/nodejs/node-secrets.js';
import { type NodeOptions, resolveNodeOptions } from '../node/options/node-options.js';
import { lan } from '../cluster/membership/node-profiles.js';
import { NodeLogger } from '../node/telemetry/node-logger.js';
import { noMetrics } from '../io/metrics/no-metrics.js';
import type { Secrets } from '../base/secrets.js';
import { openDataFolder } from '../io/storage/data-folder.js';
import { simulatedFacts } from './registry-test-client.js';
import { SimNetwork } from './sim-network.js';
import { Simulator } from './simulator.js';
import type { SimDisk } from './sim-disk.js';
import { SimFiles } from './sim-files.js';
import { loadFeatures } from '../host/feature.js';
import { features } from '../node/features.js';
import { rsocketLogins } from '../node/logins/rsocket-feature.js';

/** Port of each simulated node. Each machine has its own address. */
const simPort = 7700;
/** Longer than anything that a sound cluster does. */
const patienceMs = 60_000;

/** The options of nodes with replication, all of which are voters. */
export function withCopies(names: readonly string[]): NodeOptions {
  return { copies: 3, data: '/data', registry: { voters: names.map((name) => `${name}:${simPort}`) } };
}

/** Whole nodes on simulated machines, built by the same code as in production. */
export class SimCluster {
  readonly simulator: Simulator;
  readonly network: SimNetwork;
  /** Slots of the device directory. Few make a simulation fast. Set it before the first node starts. */
  deviceSlots = 8;
  /** @internal The same for each type of keyed objects that has no `slots`. */
  objectSlots: number | undefined;
  /** @internal Nodes doubt a jump of their own clock, as real ones do. Without it, a test can move time on, and only other machines raise a doubt. */
  doubtsJumps = false;
  /** The heap that nodes count with; they have none without it. Set it before the first node starts. */
  readHeap: NodeEnvironment['readHeap'];
  /** The same for all memory of their processes. It counts only together with `readHeap`. */
  readMemory: NodeEnvironment['readMemory'];
  readonly #nodes = new Map<string, ClusterNode>();
  readonly #lives = new Map<string, number>();
  readonly #names: readonly string[];
  readonly #seeds: readonly string[];

  /** `names` are the machines, with one node on each. The first three are the seeds. */
  constructor(seed: number, names: readonly string[]) {
    this.simulator = new Simulator({ seed });
    this.simulator.pauseUntil(loadFeatures([...features, rsocketLogins]));
    this.network = new SimNetwork(this.simulator);
    this.#names = names;
    this.#seeds = names.slice(0, 3).map((host) => addressToText({ host, port: simPort }));
  }

  /** The running node of this name, or the last one. */
  node(name: string): ClusterNode {
    const node = this.#nodes.get(name);
    if (node === undefined) throw new ClusterError('not-found', `there is no simulated node ${name}`);
    return node;
  }

  /** Names of the nodes that run now. */
  get running(): readonly string[] {
    return [...this.#nodes.keys()];
  }

  /**
   * Starts a node on its machine. Resolves like `ClusterNode.start`, in simulated time. `wireVersions` makes it
   * behave like a release with other wire versions.
   */
  async start(name: string, options: NodeOptions = {}, wireVersions?: WireVersions): Promise<ClusterNode> {
    const life = (this.#lives.get(name) ?? 0) + 1;
    this.#lives.set(name, life);
    this.network.revive(name);
    const given: NodeOptions = {
      name,
      host: name,
      port: simPort,
      ...(options.nodes === undefined ? { seeds: this.#seeds } : {}),
      insecure: true,
      profile: lan(8),
      ...options,
    };
    const versions = wireVersions === undefined ? {} : { wireVersions };
    const resolved = resolveNodeOptions(given, createOptionSources());
    const node = createNodeIn({ ...this.#environment(name, life, given), ...versions }, resolved);
    this.#nodes.set(name, node);
    await node.start();
    return node;
  }

  /** Starts the nodes of all machines that have none, and waits until they know each other. Returns all nodes, in the order of their names. */
  async startAll(options: NodeOptions = {}): Promise<readonly ClusterNode[]> {
    for (const name of this.#names) {
      if (!this.#nodes.has(name)) await this.settle(this.start(name, options));
    }
    const nodes = this.#names.map((name) => this.node(name));
    await this.until(() => nodes.every((node) => node.members().length === nodes.length));
    return nodes;
  }

  /** Shuts a node down gracefully. */
  async stop(name: string): Promise<void> {
    const node = this.node(name);
    await node.stop();
    this.#nodes.delete(name);
  }

  /** Ends the process of a node at once. See `SimNetwork.kill`. Its data directory stays, in whatever state it is. */
  kill(name: string, how: 'reset' | 'silent'): void {
    this.network.kill(name, how);
    this.#nodes.delete(name);
  }

  /** Cuts the power of the machines of these nodes; of all of them if none is named. See `SimNetwork.failPower`. */
  failPower(...names: readonly string[]): void {
    this.network.failPower(...names);
    for (const name of names.length === 0 ? this.running : names) this.#nodes.delete(name);
  }

  /** The disk of a machine, with the data directory of its node. */
  disk(name: string): SimDisk {
    return this.network.machine(name).disk;
  }

  /** Lets simulated time pass until the promise settles. Throws `deadline-exceeded` if that takes longer than `maxMs`. */
  async settle<T>(promise: Promise<T>, maxMs: number = patienceMs): Promise<T> {
    let settled = false;
    const mark = (): void => {
      settled = true;
    };
    promise.then(mark, mark);
    await this.until(() => settled, maxMs);
    return promise;
  }

  /** Lets simulated time pass until the condition is true. Throws `deadline-exceeded` if that takes longer than `maxMs`. */
  async until(condition: () => boolean, maxMs: number = patienceMs): Promise<void> {
    if (await this.simulator.runUntil(condition, maxMs)) return;
    throw new ClusterError(
      'deadline-exceeded',
      `not within ${maxMs} ms of simulated time, with seed ${this.simulator.seed}`,
    );
  }

  /** Lets simulated time pass. */
  async pass(durationMs: number): Promise<void> {
    await this.simulator.runUntil(() => false, durationMs);
  }

  #environment(name: string, life: number, given: NodeOptions): NodeEnvironment {
    const machine = this.network.machine(name);
    const random = this.simulator.random.fork(`${name} life ${life}`);
    return {
      clock: machine.clock,
      isTimeFake: () => !this.doubtsJumps,
      random,
      secrets: seededSecrets(random.fork('secrets')),
      cipher: new NodeCipher(),
      scrypt: blockingScrypt,
      datagrams: machine.datagrams,
      connections: machine.connections,
      deviceConnections: machine.connections,
      // Simulated nodes print nothing by themselves.
      logger: new NodeLogger(completeLogger(adaptLogger(given.logger || silentLogger), rethrow), name, machine.clock),
      metrics: given.metrics ?? noMetrics,
      publicHost: () => name,
      processFacts: simulatedFacts(name),
      deviceSlots: this.deviceSlots,
      objectSlots: this.objectSlots,
      compressor: deflateAtOnce,
      ...(this.readHeap && { readHeap: this.readHeap }),
      ...(this.readMemory && { readMemory: this.readMemory }),
      ...(given.data === undefined ? {} : { openStorage: () => this.#openStorage(name, random, given) }),
    };
  }

  #openStorage(name: string, random: Random, { logger, metrics }: NodeOptions): Promise<OpenStorage> {
    return openDataFolder({
      files: new SimFiles(this.disk(name)),
      clock: this.network.machine(name).clock,
      logger: completeLogger(adaptLogger(logger || silentLogger), rethrow),
      metrics: metrics ?? noMetrics,
      secrets: seededSecrets(random.fork('storage')),
      checksum: crc32,
    });
  }
}

/** Real keyed hashes, with random bytes from the seed. */
export function seededSecrets(random: Random): Secrets {
  const real = new NodeSecrets();
  return {
    randomBytes: (length) => Uint8Array.from({ length }, () => random.below(256)),
    hmac: (key, message) => real.hmac(key, message),
    isEqual: (left, right) => real.isEqual(left, right),
  };
}

/** An assertion in the logger of a test must fail the test. */
function rethrow(error: unknown): never {
  throw error;
}
