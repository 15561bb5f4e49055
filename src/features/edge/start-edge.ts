import { GuestLinks } from '../../cluster/link/guest-links.js';
import { accountNodeCapability } from '../../cluster/link/hello-acceptor.js';
import { capabilitiesOf, createOwnEngine } from '../../cluster/link/link-engine.js';
import { resolveLinkOptions } from '../../cluster/link/link-options.js';
import { NodeRpc } from '../../cluster/rpc/node-rpc.js';
import type { RpcManager } from '../../cluster/rpc/rpc-manager.js';
import type { Clock } from '../../core/clock.js';
import { ClusterError } from '../../core/errors.js';
import type { Logger } from '../../core/logger.js';
import type { Random } from '../../core/random.js';
import type { Compressor } from '../../io/codec/compressor.js';
import type { Connections } from '../../io/transport/connections.js';
import type { Metrics } from '../../io/metrics/api.js';
import type { Secrets } from '../../core/secrets.js';
import { EdgeAgent } from './edge-agent.js';
import type { HubConnection } from './hub-connection.js';
import { LiveCarrier } from './live-carrier.js';
import type { TopicGroups } from './live-link.js';
import type { SharedTable } from '../../cluster/table/api.js';
import { Pace } from './pace.js';
import type { BusApi } from '../../cluster/bus/api.js';
import type { Devices } from '../devices/api.js';
import { tellHub } from '../devices/api/edge-states.js';
import { runCalls } from './run-calls.js';
import { runLive } from './run-live.js';
import type { LaneCodec } from '../../io/codec/api.js';
import type { Link } from '../../cluster/link/api.js';
import type { NodeStreams } from '../../state/streams/api/engine.js';
import { edgeContract } from './edge-contract.js';
import { type FirstHolds, OwnStreams, type StoredPlan } from './edge-streams.js';
import { deflate } from '../../io/nodejs/deflate.js';
import type { HubPort } from './hub-port.js';
import { openLine } from './part-lines.js';
import type { SourcePaths } from './source-paths.js';
import type { ResolvedEdgeOptions } from './options.js';
import { GuestContext } from '../../cluster/rpc/guest-context.js';

/** What a link to a hub takes from the node's machine. */
export interface EdgeEnvironment {
  readonly clock: Clock;
  readonly random: Random;
  readonly secrets: Secrets;
  readonly connections: Connections;
  readonly logger: Logger;
  readonly metrics: Metrics;
  readonly compressor?: Compressor;
}

/** What the edge side of a node needs. */
export interface EdgeDeps {
  readonly environment: EdgeEnvironment;
  readonly streams: NodeStreams;
  readonly bus: BusApi;
  readonly devices: Devices;
  readonly rpc: RpcManager;
  readonly plan: StoredPlan | undefined;
  readonly holds: FirstHolds | undefined;
  readonly codec: LaneCodec;
  readonly paths: SourcePaths;
  readonly port: HubPort;
  /** The name of this node. */
  readonly node: string;
  readonly table: SharedTable;
  readonly groupsOf: (topic: string) => TopicGroups;
}

/** Time that one address of a hub has to answer. */
const dialMs = 5000;

/** Begins to keep this node connected with its hub. */
export function startEdge(options: ResolvedEdgeOptions, deps: EdgeDeps): EdgeAgent {
  const { environment, streams, plan, holds, paths } = deps;
  const { local } = streams;
  if (local === undefined || plan === undefined || holds === undefined) {
    throw new ClusterError(
      'invalid-options',
      'an edge keeps what its hub misses: give the option data (--data FOLDER)',
    );
  }
  const { clock, random, logger, metrics, compressor = deflate } = environment;
  const { bytesPerSecond } = options;
  const pace = bytesPerSecond === undefined ? undefined : new Pace(bytesPerSecond, clock);
  const agent = new EdgeAgent({
    dial: () => dialHub(options, environment, deps, pace),
    streams: new OwnStreams({ streams, local, holds, paths }),
    memory: plan,
    clock,
    random: random.fork('edge'),
    logger,
    metrics,
    compressor,
  });
  agent.start();
  return agent;
}

async function dialHub(
  { hub, name, key }: ResolvedEdgeOptions,
  { clock, random, secrets, connections, logger, metrics }: EdgeEnvironment,
  { bus, rpc: services, codec, port, node, table, groupsOf, devices }: EdgeDeps,
  pace: Pace | undefined,
): Promise<HubConnection> {
  const self = { name, epoch: clock.wallMs() };
  const links = new GuestLinks(
    { self, clock, secrets, connections, logger, metrics },
    resolveLinkOptions({
      helloTimeoutMs: dialMs,
      keys: [key],
      capabilities: [...codec.capabilities, ...capabilitiesOf(createOwnEngine), accountNodeCapability + node],
    }),
  );
  const link = await dialFirst(links, hub);
  const context = new GuestContext(self, link.peer);
  context.serves(edgeContract, 'node');
  const { membership, tables } = context;
  const rpc = new NodeRpc(
    { links, membership, tables, clock, random, codec, foreignCodecs: [codec], metrics, logger },
    { select: 'random' },
  );
  await rpc.start();
  const client = rpc.client(edgeContract);
  let closing: Promise<void> | undefined;
  port.open(client);
  const channels = [
    (signal: AbortSignal) => runLive(client, { bus, logger, metrics, groupsOf, edge: name }, signal),
    (signal: AbortSignal) => runCalls(client, { rpc: services, logger, edge: name }, signal),
    (signal: AbortSignal) =>
      tellHub((states) => client.devices(states, { signal }), { rpc: services, devices }, signal),
  ];
  const carrier = new LiveCarrier({ self: node, table, row: `$edge ${name}`, channels, clock, logger });
  const close = async (): Promise<void> => {
    carrier.stop();
    port.close(client);
    await rpc.stop();
    await links.stop(0);
  };
  return {
    hub: link.peer.name,
    plan: (offered, signal) => client.plan({ offered }, { signal }),
    position: (target, log) => client.position({ stream: target, log }),
    open: (wanted, log) => openLine(client, wanted.target, { log, pace }),
    close: () => {
      closing ??= close().catch((error: unknown) =>
        logger.error('the link to the hub did not close in order', { error }),
      );
    },
  };
}

/** Addresses are tried in order, so that the first hub is used whenever it is there. */
async function dialFirst(links: GuestLinks, addresses: readonly string[]): Promise<Link> {
  let cause: unknown;
  for (const address of addresses) {
    try {
      return await links.dial(address, dialMs);
    } catch (error) {
      cause = error;
    }
  }
  await links.stop(0);
  throw ClusterError.from(cause, 'unavailable');
}
