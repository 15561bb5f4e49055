import type { BridgeDeps } from './bridge-parts.ts';
import { type BridgeFile, type BridgeSource, type ConnectorEntry, readBridge } from './file/read-bridge.ts';
import { readHistory } from './read-history.ts';
import { RunningBridge } from './running-bridge.ts';
import { must } from '../../base/assert.ts';
import { ClusterError } from '../../base/errors.ts';
import { waitUntil } from '../../base/time/waiting.ts';
import type { BridgeEnd } from './api/bridge.ts';
import type { ReadDeviceHistory } from '../devices/api.ts';
import { noMetrics } from '../../io/metrics/no-metrics.ts';
import type { RuleFunctions } from '../../expression/api.ts';
import type { Secrets } from '../../base/secrets.ts';
import { createTlsDialer } from '../../io/transport/tls-connections.ts';
import type { NodeStreams } from '../../state/streams/api/engine.ts';
import { nodeSinksOf } from '../../state/sinks/api/node-sinks-of.ts';
import { healthOf } from '../../host/node-health.ts';
import type { HostNode } from '../../host/host-node.ts';
import { lagsOf } from '../../host/lags.ts';
import { checkRunning, checkUsable } from '../../host/running-node.ts';
import { builtInConnectors } from './built-in-connectors.ts';
import { exportBridgeMetrics } from './bridge-metrics.ts';
import { BridgePeers, sendLocally, type SentMessage } from './bridge-peers.ts';
import { bridgesContract } from './operations.ts';
import { createFileTools } from './file-tools.ts';
import { createQueues } from './stream-queues.ts';
import { testServers } from './test-servers.ts';
import type { ServerTest } from '../../host/resource-kind.ts';
import { watchBridgeCertificates } from './watch-certificates.ts';
import { isIsolated } from '../../host/isolated.ts';

interface NodeBridgesDeps {
  readonly node: HostNode;
  readonly streams: NodeStreams;
  readonly secrets: Secrets;
  readonly functions: RuleFunctions;
  /** The connectors that the program has defined, by type. */
  readonly connectors: ReadonlyMap<string, BridgeEnd>;
}

/**
 * Starts, updates and stops the bridges that run on one node, whether they come from resources, from the program or
 * from another feature. A bridge carries events to an external system and back, and its "file" is its parsed
 * definition. This class also serves the `bridge` commands for the whole cluster, through `peers`.
 */
export class NodeBridges {
  readonly peers: BridgePeers;
  readonly #deps: NodeBridgesDeps;
  readonly #shared: BridgeDeps;
  readonly #running = new Map<string, { readonly bridge: RunningBridge; readonly stop: () => Promise<void> }>();
  readonly #stopping = new Map<string, Promise<void>>();

  constructor(deps: NodeBridgesDeps) {
    const { node } = deps;
    checkUsable(node);
    const peers = new BridgePeers(node);
    this.peers = peers;
    this.#deps = deps;
    this.#shared = createBridgeDeps(deps, peers);
    node.rpc.register(
      bridgesContract,
      {
        list: (page) => peers.list(page),
        info: (name) => peers.info(name),
        pause: async (name) => {
          await peers.command(name, 'pause');
        },
        resume: async (name) => {
          await peers.command(name, 'resume');
        },
        replay: (name) => peers.command(name, 'replay'),
        skip: (name) => peers.command(name, 'skip'),
      },
      { id: 'node' },
    );
  }

  async stopAll(): Promise<void> {
    await Promise.all([...this.#running.keys(), ...this.#stopping.keys()].map((name) => this.stop(name)));
  }

  /**
   * Parses and validates a bridge file, without applying it. `isApplied` is true for a resource, which may only read
   * certain secrets.
   */
  async read(source: BridgeSource, isApplied: boolean): Promise<BridgeFile> {
    const { node, functions } = this.#deps;
    const connectors = new Map<string, ConnectorEntry>(Object.entries(builtInConnectors));
    for (const [type, connector] of this.#deps.connectors) {
      connectors.set(type, { schemes: [type], tlsSchemes: [], load: () => Promise.resolve(connector) });
    }
    const { clock, logger } = node.parts;
    const warn =
      source.warn ??
      ((warning) => logger.warn('a bridge has a doubtful text', { bridge: source.name, doubt: warning }));
    return readBridge(source, connectors, createFileTools(clock, functions, isApplied, warn));
  }

  /** Tests the connection to each server of a file, without applying it. */
  test(file: BridgeFile): Promise<readonly ServerTest[]> {
    const running = this.#running.get(file.name)?.bridge.file;
    return testServers(file, this.#shared, running && { file: running, readInfo: () => this.peers.info(file.name) });
  }

  /** Starts a bridge, or updates it to a new version. */
  async run(file: BridgeFile): Promise<void> {
    const { node } = this.#deps;
    await this.#stopping.get(file.name);
    checkRunning(node);
    const existing = this.#running.get(file.name);
    try {
      await (existing?.bridge ?? this.#add(file)).applyFile(file);
    } catch (error) {
      if (existing === undefined) await this.stop(file.name);
      throw error;
    }
  }

  /**
   * Stops a bridge that will not run here again: the program has `ended` it, or its resource was `deleted` or has
   * `moved` to other nodes. The acknowledgements of device reports no longer wait for it, unless it has moved.
   */
  async remove(name: string, reason: 'ended' | 'moved' | 'deleted'): Promise<void> {
    const intake = this.#running.get(name)?.bridge.intake;
    if (reason === 'moved') intake?.handOver();
    // A bridge is registered as a sink, for which the acknowledgements of device reports wait. Deleting it removes that
    // registration for all nodes, and otherwise only this node's is withdrawn.
    const sinkRemoved = reason === 'deleted' ? this.#shared.sinks.remove('bridge', name) : intake?.withdraw();
    await Promise.all([sinkRemoved, this.stop(name)]);
  }

  /** Stops a bridge. Does nothing if it does not run here. */
  async stop(name: string): Promise<void> {
    const running = this.#running.get(name);
    this.#running.delete(name);
    if (running !== undefined) {
      this.#stopping.set(
        name,
        running.stop().finally(() => this.#stopping.delete(name)),
      );
    }
    await this.#stopping.get(name);
  }

  send(name: string, message: SentMessage): Promise<void> {
    const running = this.#running.get(name);
    return running === undefined ? this.peers.send(name, message) : sendLocally(running.bridge, message);
  }

  /**
   * Returns the error of one of the bridge's queues on this node that has been unable to write to the server for some
   * time.
   */
  findWriteError(name: string): string | undefined {
    const runners = this.#running.get(name)?.bridge.runners.values() ?? [];
    return Array.from(runners, ({ lastingWriteError }) => lastingWriteError).find((error) => error !== undefined);
  }

  /** Reads the database that a bridge of this node writes. */
  history(name: string, ...query: Parameters<ReadDeviceHistory>): ReturnType<ReadDeviceHistory> {
    const running = this.#running.get(name);
    if (running === undefined) throw new ClusterError('not-found', `this node has no bridge ${name}`);
    return readHistory(running.bridge.file, this.#shared.clock, ...query);
  }

  #add(file: BridgeFile): RunningBridge {
    const { parts } = this.#deps.node;
    const bridge = new RunningBridge(file, this.#shared);
    const unregister = this.peers.register(bridge);
    const stopMetrics = parts.metrics === noMetrics ? undefined : exportBridgeMetrics(parts, () => bridge.report());
    const stopLagReports = lagsOf(this.#deps.node).add(() =>
      Array.from(bridge.runners.values(), (runner) => runner.lag()),
    );
    const unwatch = watchBridgeCertificates(parts.clock, bridge);
    const stop = async (): Promise<void> => {
      unwatch();
      stopLagReports();
      await bridge.stop();
      stopMetrics?.();
      unregister();
    };
    this.#running.set(file.name, { bridge, stop });
    return bridge;
  }
}

/** Time allowed for listeners to start. They begin when all components of the node's startup are ready. */
const listenerStartupMs = 2000;

/**
 * Returns a test of whether the node has fully started, so that its rules and listeners would not miss a received
 * message.
 */
function watchStartup(node: HostNode): () => boolean {
  const { clock } = node.parts;
  let changedMs = -Infinity;
  node.startup.listen(() => (changedMs = clock.now()));
  return () =>
    node.state === 'running' &&
    clock.now() - changedMs >= listenerStartupMs &&
    node.startup.parts().every(({ state }) => state !== 'starting');
}

function createBridgeDeps({ node, streams, secrets }: NodeBridgesDeps, peers: BridgePeers): BridgeDeps {
  const { clock, random, logger, deviceConnections } = node.parts;
  // The prefix of message ids is random, because many clusters with the same node names may send to one server.
  const prefix = `${Array.from(secrets.randomBytes(12), (byte) => (byte % 36).toString(36)).join('')}-`;
  let count = 0;
  const isStarted = (): boolean => node.startup.parts().every(({ state }) => state !== 'starting');
  return {
    self: node.name,
    bus: node.bus,
    queues: createQueues(streams),
    preferAsLeader: (queue) =>
      streams.local === undefined ? () => undefined : streams.parts.directory.preferAsLeader(queue),
    sinks: nodeSinksOf(node),
    clock,
    random: random.fork('bridges'),
    logger,
    nodeHealth: healthOf(node),
    isIsolated: isIsolated(node),
    canPublish: watchStartup(node),
    untilStarted: (timeoutMs) => waitUntil(clock, timeoutMs, isStarted, (listener) => node.startup.listen(listener)),
    otherBridges: peers,
    newId: () => `${prefix}${(count += 1)}`,
    sendReceipts: (to, name, receipts) => peers.sendReceipts(to, name, receipts),
    fetchWriteError: async (name) => (await peers.info(name)).trouble,
    dial: ({ hosts, tls }, defaultPort, timeoutMs) => {
      const { host, port = defaultPort } = must(hosts[0], 'the host of a server');
      const connections = tls === undefined ? deviceConnections : createTlsDialer(clock, tls);
      return connections.dial({ host, port }, { timeoutMs });
    },
  };
}
