/**
 * The entry point for tests that run a whole cluster in one process, on a simulated clock, network and disks. Time only
 * advances in `settle`, `until` and `pass`. The `seed` of a simulation determines all its random choices, and is
 * unrelated to the `seeds` of a node, which are the addresses at which it joins.
 */
import { crc32 } from 'node:zlib';
import { addressToText } from '../base/address.ts';
import { adaptLogger } from '../io/nodejs/choose-logger.ts';
import { ClusterError, readField } from '../base/errors.ts';
import type { WireVersions } from '../base/limits.ts';
import { completeLogger, silentLogger } from '../base/logger.ts';
import type { Random } from '../base/random.ts';
import type { ClusterNode } from '../node/cluster-node.ts';
import { createNodeIn } from '../node/create-node.ts';
import type { NodeEnvironment, OpenStorage } from '../host/environment.ts';
import { deflateSync } from '../io/nodejs/deflate.ts';
import { NodeCipher } from '../io/nodejs/node-cipher.ts';
import { createOptionSources } from '../node/node-environment.ts';
import { blockingScrypt } from '../io/nodejs/node-scrypt.ts';
import { NodeSecrets } from '../io/nodejs/node-secrets.ts';
import { type NodeOptions, resolveNodeOptions } from '../node/options/node-options.ts';
import { lan } from '../cluster/membership/node-profiles.ts';
import { NodeLogger } from '../node/telemetry/node-logger.ts';
import { noMetrics } from '../io/metrics/no-metrics.ts';
import type { Secrets } from '../base/secrets.ts';
import type { Duration } from '../config/units.ts';
import { readSimulatedTime } from './simulated-time.ts';
import { openDataDirectory } from '../io/storage/data-directory.ts';
import { simulatedProcessInfo } from './registry-test-client.ts';
import { SimNetwork } from './sim-network.ts';
import { Simulator } from './simulator.ts';
import type { SimDisk } from './sim-disk.ts';
import { SimFiles } from './sim-files.ts';
import { loadFeatures } from '../host/feature.ts';
import { hasDataOption } from '../host/replication-factor.ts';
import { features } from '../node/features.ts';
import { rsocketLogins } from '../node/logins/rsocket-feature.ts';

/** Port of each simulated node. Each machine has its own address. */
const simPort = 7700;
/** Default timeout of `settle` and `until`, longer than any operation of a healthy cluster. */
const defaultTimeoutMs = 60_000;

/** Returns the options for nodes with three replicas, all of which are registry voters. */
export function withReplication(names: readonly string[]): NodeOptions {
  return { data: '/data', registry: { voters: names.map((name) => `${name}:${simPort}`) } };
}

/** Whole nodes on simulated machines, built by the same code as in production. */
export class SimCluster implements AsyncDisposable {
  readonly simulator: Simulator;
  readonly network: SimNetwork;
  /**
   * Number of slots (hash partitions) of the device directory, which tracks the node that each device is connected to.
   * Fewer slots make a simulation faster. Set it before the first node starts.
   */
  deviceSlots = 8;
  /** @internal Number of slots for each type of keyed object that does not set `slots`. */
  objectSlots: number | undefined;
  /** @internal True if nodes without a registry need no option, as on loopback. */
  isOneMachine = true;
  /**
   * @internal If true, nodes distrust a jump of their own clock, as real nodes do. If false, a test can move the time
   * forward, and a node only distrusts a clock that disagrees with other machines.
   */
  doubtsJumps = false;
  /** @internal If true, nodes store no new secret without a data key, as if their simulated disks were real. */
  needsDataKey = false;
  /**
   * Reports the heap usage of the nodes. If undefined, they do not monitor the heap. Set it before the first node
   * starts.
   */
  readHeap: NodeEnvironment['readHeap'];
  /** Reports the total memory usage of the nodes' processes. It only has an effect together with `readHeap`. */
  readMemory: NodeEnvironment['readMemory'];
  readonly #nodes = new Map<string, ClusterNode>();
  /** Number of starts of each node. Each start gets its own stream of random numbers. */
  readonly #generations = new Map<string, number>();
  readonly #names: readonly string[];
  readonly #seeds: readonly string[];
  /**
   * For each cluster, the voters of nodes that have a data directory but no option `registry`. Empty once a test has
   * named its own.
   */
  readonly #defaultVoters = new Map<string, readonly string[]>();

  /** `names` are the machines, with one node on each. The first three are the seeds. */
  constructor(seed: number, names: readonly string[]) {
    this.simulator = new Simulator({ seed });
    // Optional features are loaded by dynamic imports, which take real time. Simulated time waits for them, so that
    // runs stay deterministic.
    this.simulator.pauseUntil(loadFeatures([...features, rsocketLogins]));
    this.network = new SimNetwork(this.simulator);
    this.#names = names;
    this.#seeds = names.slice(0, 3).map((host) => addressToText({ host, port: simPort }));
  }

  /** Returns the running node of this name. Throws `not-found` if there is none. */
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
   * behave like a release with other wire versions. Unless a node has the option `registry`, the first one with `data`
   * becomes the only voter of its cluster.
   */
  async start(name: string, options: NodeOptions = {}, wireVersions?: WireVersions): Promise<ClusterNode> {
    const generation = (this.#generations.get(name) ?? 0) + 1;
    this.#generations.set(name, generation);
    this.network.revive(name);
    const nodeOptions: NodeOptions = {
      name,
      host: name,
      port: simPort,
      ...(options.nodes === undefined ? { seeds: this.#seeds } : {}),
      insecure: true,
      profile: lan(8),
      ...this.#chooseRegistry([name], options),
      ...options,
    };
    const versions = wireVersions === undefined ? {} : { wireVersions };
    const resolved = resolveNodeOptions(nodeOptions, createOptionSources());
    const node = createNodeIn({ ...this.#environment(name, generation, nodeOptions), ...versions }, resolved);
    this.#nodes.set(name, node);
    await node.start();
    return node;
  }

  /**
   * Starts the nodes of all machines that have none, and waits until they know each other. Returns all nodes, in the
   * order of their names. With `data` and without `registry`, the first three are the voters.
   */
  async startAll(options: NodeOptions = {}): Promise<readonly ClusterNode[]> {
    this.#chooseRegistry(this.#names.slice(0, this.#names.length < 3 ? 1 : 3), options);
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

  /**
   * Kills the process of a node immediately; see `SimNetwork.kill`. Its data directory remains in whatever state it is
   * in.
   */
  kill(name: string, how: 'reset' | 'silent'): void {
    this.network.kill(name, how);
    this.#nodes.delete(name);
  }

  /** Cuts the power of the named machines, or of all machines if none is named. See `SimNetwork.failPower`. */
  failPower(...names: readonly string[]): void {
    this.network.failPower(...names);
    for (const name of names.length === 0 ? this.running : names) this.#nodes.delete(name);
  }

  /** The disk of a machine, with the data directory of its node. */
  disk(name: string): SimDisk {
    return this.network.machine(name).disk;
  }

  /**
   * Lets simulated time pass until the promise settles. Throws `deadline-exceeded` if that takes longer than `timeout`.
   */
  async settle<T>(promise: Promise<T>, timeout: Duration | number = defaultTimeoutMs): Promise<T> {
    let settled = false;
    const markSettled = (): void => {
      settled = true;
    };
    promise.then(markSettled, markSettled);
    await this.until(() => settled, timeout);
    return promise;
  }

  /**
   * Lets simulated time pass until the condition is true. Throws `deadline-exceeded` if that takes longer than `timeout`.
   */
  async until(condition: () => boolean, timeout: Duration | number = defaultTimeoutMs): Promise<void> {
    const maxMs = readSimulatedTime(timeout);
    if (await this.simulator.runUntil(condition, maxMs)) return;
    throw new ClusterError(
      'deadline-exceeded',
      `not within ${maxMs} ms of simulated time, with seed ${this.simulator.seed}`,
    );
  }

  /** Lets simulated time pass. */
  async pass(time: Duration | number): Promise<void> {
    await this.simulator.runUntil(() => false, readSimulatedTime(time));
  }

  /** Shuts the running nodes down gracefully, at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.settle(Promise.all(this.running.map((name) => this.stop(name))), '10m');
  }

  #chooseRegistry(candidates: readonly string[], options: NodeOptions): Pick<NodeOptions, 'registry' | 'copies'> {
    // An edge is a cluster of its own, even if it has the label of its hub.
    const cluster = options.label ?? (options.edge === undefined ? '' : `edge ${candidates[0]}`);
    if (options.registry !== undefined) this.#defaultVoters.set(cluster, []);
    if (!hasDataOption(options)) return {};
    // Another store, such as a `MemoryRegistry`, has no voters from which the replicas could follow.
    if ((readField(options.registry, 'connect') ?? readField(options.registry, 'backend')) !== undefined) {
      return { copies: 1 };
    }
    const addresses = candidates.map((host) => addressToText({ host, port: simPort }));
    const voters = this.#defaultVoters.getOrInsert(cluster, addresses);
    return voters.length === 0 ? {} : { registry: { voters } };
  }

  #environment(name: string, generation: number, nodeOptions: NodeOptions): NodeEnvironment {
    const machine = this.network.machine(name);
    const random = this.simulator.random.fork(`${name} life ${generation}`);
    return {
      clock: machine.clock,
      isTimeFake: () => !this.doubtsJumps,
      isDiskFake: () => !this.needsDataKey,
      random,
      secrets: seededSecrets(random.fork('secrets')),
      cipher: new NodeCipher(),
      scrypt: blockingScrypt,
      datagrams: machine.datagrams,
      connections: machine.connections,
      deviceConnections: machine.connections,
      // Simulated nodes are silent unless the test passes a logger.
      logger: new NodeLogger(
        completeLogger(adaptLogger(nodeOptions.logger || silentLogger), rethrow),
        name,
        machine.clock,
      ),
      metrics: nodeOptions.metrics ?? noMetrics,
      publicHost: () => name,
      processFacts: simulatedProcessInfo(name),
      deviceSlots: this.deviceSlots,
      objectSlots: this.objectSlots,
      isOneMachine: this.isOneMachine,
      compressor: deflateSync,
      ...(this.readHeap && { readHeap: this.readHeap }),
      ...(this.readMemory && { readMemory: this.readMemory }),
      ...(nodeOptions.data === undefined ? {} : { openStorage: () => this.#openStorage(name, random, nodeOptions) }),
    };
  }

  #openStorage(name: string, random: Random, { logger, metrics }: NodeOptions): Promise<OpenStorage> {
    return openDataDirectory({
      files: new SimFiles(this.disk(name)),
      clock: this.network.machine(name).clock,
      logger: completeLogger(adaptLogger(logger || silentLogger), rethrow),
      metrics: metrics ?? noMetrics,
      secrets: seededSecrets(random.fork('storage')),
      checksum: crc32,
    });
  }
}

/** Returns `Secrets` with real HMACs, but with random bytes from the seeded generator. */
export function seededSecrets(random: Random): Secrets {
  const real = new NodeSecrets();
  return {
    randomBytes: (length) => Uint8Array.from({ length }, () => random.below(256)),
    hmac: (key, message) => real.hmac(key, message),
    isEqual: (left, right) => real.isEqual(left, right),
  };
}

/** Error handler for loggers, so that a failed assertion in a test's logger fails the test. */
function rethrow(error: unknown): never {
  throw error;
}
