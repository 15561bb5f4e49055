import { GuestLinks } from '../../cluster/link/guest-links.js';
import { accountNodeCapability } from '../../cluster/link/hello-acceptor.js';
import { capabilitiesOf, createOwnEngine } from '../../cluster/link/link-engine.js';
import { resolveLinkOptions } from '../../cluster/link/link-options.js';
import { NodeRpc } from '../../cluster/rpc/node-rpc.js';
import { ClusterError } from '../../core/errors.js';
import { concernsOf } from '../../host/concerns.js';
import type { FeatureHost } from '../../host/feature.js';
import { EdgeAgent } from './edge-agent.js';
import { runCalls } from './edge-calls.js';
import type { HubConnection } from './hub-connection.js';
import { LiveCarrier } from './live-carrier.js';
import { runLive } from './live-channel.js';
import { Pace } from './pace.js';
import { tellHub } from '../devices/api/edge-states.js';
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
import { createGroupFinder } from './topic-groups.js';

/** What the edge side of a node needs. */
export interface EdgeDeps {
  readonly streams: NodeStreams;
  readonly plan: StoredPlan | undefined;
  readonly holds: FirstHolds | undefined;
  readonly codec: LaneCodec;
  readonly paths: SourcePaths;
  readonly port: HubPort;
}

/** Time that one address of a hub has to answer. */
const dialMs = 5000;

/** Begins to keep this node connected with its hub. */
export function startEdge(host: FeatureHost, options: ResolvedEdgeOptions, deps: EdgeDeps): EdgeAgent {
  const { streams, plan, holds, paths } = deps;
  const { local } = streams;
  if (local === undefined || plan === undefined || holds === undefined) {
    throw new ClusterError(
      'invalid-options',
      'an edge keeps what its hub misses: give the option data (--data FOLDER)',
    );
  }
  const { clock, random, logger, metrics, compressor = deflate } = host.environment;
  const { bytesPerSecond } = options;
  const pace = bytesPerSecond === undefined ? undefined : new Pace(bytesPerSecond, clock);
  const agent = new EdgeAgent({
    dial: () => dialHub(host, options, deps, pace),
    streams: new OwnStreams(streams, local, holds, paths),
    memory: plan,
    clock,
    random: random.fork('edge'),
    logger,
    concerns: concernsOf(host),
    metrics,
    compressor,
  });
  agent.start();
  return agent;
}

async function dialHub(
  host: FeatureHost,
  { hub, name, key }: ResolvedEdgeOptions,
  { codec, port }: EdgeDeps,
  pace: Pace | undefined,
): Promise<HubConnection> {
  const { clock, random, secrets, connections, logger, metrics } = host.environment;
  const { bus, rpc: services, streamTable: table } = host.clusterParts;
  const node = host.name;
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
  const groupsOf = createGroupFinder(bus, clock);
  const channels = [
    (signal: AbortSignal) => runLive(client, { bus, logger, metrics, groupsOf, edge: name }, signal),
    (signal: AbortSignal) => runCalls(client, { rpc: services, logger, edge: name }, signal),
    (signal: AbortSignal) => tellHub((states) => client.devices(states, { signal }), host, services, signal),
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
