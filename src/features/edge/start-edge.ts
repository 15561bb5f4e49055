import { PushQueue } from '../../base/collections/push-queue.ts';
import { singleAttempt } from '../../cluster/rpc/machine/retry-policy.ts';
import { ClusterError } from '../../base/errors.ts';
import type { ServiceClient } from '../../cluster/rpc/service-types.ts';
import { healthOf } from '../../host/node-health.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { runAlarmChannel } from './alarm-channel.ts';
import { BacklogIndex } from '../../state/streams/api/backlog-index.ts';
import { EdgeAgent } from './edge-agent.ts';
import { runCalls } from './edge-calls.ts';
import { type ChannelMessage, type EdgeMethods, hubRequestsContract } from './edge-contract.ts';
import { relayDeviceRequests } from './device-requests/relay-device-requests.ts';
import { type AdaptRequest, hubAccessOf } from './api/hub-files.ts';
import { createHubFileClient } from './files/hub-file-client.ts';
import { HubChoice } from './hub-choice.ts';
import { openHubLink } from './hub-link.ts';
import type { HubConnection, PartChannel } from './hub-connection.ts';
import { LiveCarrier } from './live-carrier.ts';
import { runLive } from './live-channel.ts';
import { ByteThrottle } from './byte-throttle.ts';
import { sendStatesToHub } from '../devices/api/edge-states.ts';
import type { LaneCodec } from '../../io/codec/api.ts';
import type { NodeStreams } from '../../state/streams/api/engine.ts';
import { type InitialHolds, EdgeStreams, type StoredPlan } from './edge-streams.ts';
import { deflate } from '../../io/nodejs/deflate.ts';
import type { HubPort } from './hub-port.ts';
import type { SourcePaths } from './source-paths.ts';
import { defaultAwayMaxMs, type ResolvedEdgeOptions } from './options.ts';
import type { StatusParts } from './directory/edge-status.ts';
import { edgeMetrics } from './edge-metrics.ts';
import type { OutboxParts } from './outbox/outbox-sender.ts';
import { createGroupFinder } from './topic-groups.ts';

export interface EdgeDeps {
  readonly streams: NodeStreams;
  /** The stored list of the streams that the hub collects. It is `undefined` without a data directory. */
  readonly plan: StoredPlan | undefined;
  /** Protects records from retention until the hub has decided whether it collects them. */
  readonly holds: InitialHolds | undefined;
  readonly codec: LaneCodec;
  /** Detects cycles among streams that copy from each other. */
  readonly paths: SourcePaths;
  /** Gives other code access to the current connection to the hub. */
  readonly port: HubPort;
}

/**
 * Starts the edge side of a node, which keeps it connected to its hub. Each connection sends the node's recorded
 * streams to the hub. On one elected node of the edge, it also carries events, calls and device states.
 */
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
  const throttle = bytesPerSecond === undefined ? undefined : new ByteThrottle(bytesPerSecond, clock);
  const choice = new HubChoice(options.hub, {
    open: (hub, purpose) => openHubLink(host, { ...options, hub }, deps.codec, purpose),
    clock,
    random: random.fork('hub choice'),
    logger,
  });
  const edgeParts: DialParts['edgeParts'] = {
    awayMaxMs: options.awayMaxMs ?? defaultAwayMaxMs,
    node: host.name,
    streams,
    clock,
    logger,
    health: healthOf(host),
    lost: edgeMetrics.lost.in(metrics),
    throttle,
    codec: deps.codec,
    progress: { log: undefined, sequence: 0 },
    backlog: new BacklogIndex(),
  };
  const agent = new EdgeAgent({
    dial: () => dialHub(host, options.name, { choice, port: deps.port, edgeParts }),
    streams: new EdgeStreams(streams, local, holds, paths),
    storedPlan: plan,
    clock,
    random: random.fork('edge'),
    logger,
    concerns: healthOf(host),
    metrics,
    compressor,
  });
  hubAccessOf(host).files = createHubFileClient(deps.port);
  host.clusterParts.rpc.register(hubRequestsContract, relayDeviceRequests(host, deps.port), { id: 'node' });
  agent.start();
  return agent;
}

interface DialParts {
  readonly choice: HubChoice;
  readonly port: HubPort;
  readonly edgeParts: OutboxParts & StatusParts;
}

/**
 * Connects to a hub node, and enters this node in the election of the carrier: the one node of the edge that runs the
 * `channels` for events, calls and device states. The connection is closed when `choice` finds a reason to move to
 * another hub node.
 */
async function dialHub(
  host: FeatureHost,
  name: string,
  { choice, port, edgeParts }: DialParts,
): Promise<HubConnection> {
  const { clock, logger, metrics } = host.environment;
  const { bus, rpc: services, streamTable: table } = host.clusterParts;
  const link = await choice.open();
  const { client } = link;
  let closing: Promise<void> | undefined;
  const ended = new AbortController();
  port.open(client);
  const groupsOf = createGroupFinder(host);
  const adaptRequest: AdaptRequest = (topic, value) => hubAccessOf(host).adaptRequest?.(topic, value);
  const channels = [
    (signal: AbortSignal) =>
      runLive(client, { bus, logger, metrics, groupsOf, edge: name, adaptRequest, edgeParts }, signal),
    (signal: AbortSignal) => runAlarmChannel(host, client, signal),
    (signal: AbortSignal) => runCalls(client, { rpc: services, logger, edge: name }, signal),
    (signal: AbortSignal) => sendStatesToHub((states) => client.devices(states, { signal }), host, services, signal),
  ];
  const reachesHub = (): Promise<boolean> => choice.isReachable(link.address);
  const carrier = new LiveCarrier({
    self: host.name,
    table,
    rowKey: `$edge ${name}`,
    channels,
    reachesHub,
    clock,
    logger,
  });
  const end = async (): Promise<void> => {
    ended.abort();
    carrier.stop();
    port.close(client);
    await link.close();
  };
  const close = (): void => {
    closing ??= end().catch((error: unknown) =>
      logger.error('the link to the hub did not close gracefully', { error }),
    );
  };
  void choice.watch(link, {
    ended: ended.signal,
    leave: close,
    hasStandby: () => carrier.hasStandby(),
    // A link is suspect when it has gone silent and its address accepts no new connection. Another node may then take
    // over.
    onSuspect: (isSuspect) => carrier.setSuspect(isSuspect),
  });
  return {
    hub: link.hub,
    plan: (offered, signal) => client.plan({ offered }, { signal }),
    position: (target, log) => client.position({ stream: target, log }, singleAttempt),
    open: (requested, log) => openChannel(client, requested.target, { log, throttle: edgeParts.throttle }),
    close,
  };
}

/** The log that a channel sends, and its bandwidth limit. */
interface ChannelOptions {
  readonly log: string;
  readonly throttle: ByteThrottle | undefined;
}

/** Passes messages on no faster than the throttle allows. */
async function* throttledMessages(
  messages: AsyncIterable<ChannelMessage>,
  throttle: ByteThrottle,
): AsyncGenerator<ChannelMessage, undefined> {
  for await (const message of messages) {
    if (message.kind === 'part') await throttle.take(message.chunk.length);
    yield message;
  }
}

/**
 * Opens a channel that sends a log to the hub in parts, each with a range of records. Many parts can be in flight, and
 * the channel keeps their order.
 */
function openChannel(
  client: ServiceClient<EdgeMethods>,
  stream: string,
  { log, throttle }: ChannelOptions,
): PartChannel {
  const messages = new PushQueue<ChannelMessage>();
  messages.push({ kind: 'open', stream, log });
  const close = new AbortController();
  return {
    send: (part) => messages.push({ kind: 'part', ...part }),
    positions: client.send(throttle === undefined ? messages : throttledMessages(messages, throttle), {
      signal: close.signal,
    }),
    close: () => {
      messages.end();
      close.abort();
    },
  };
}
