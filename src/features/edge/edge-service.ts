/**
 * The hub's side of the edge protocol. An edge is a node or cluster at a remote site, and logs in to the hub, the
 * central cluster, with an account. A stream of the hub collects from an edge if it names a stream of that edge as a
 * source. In the other direction, an edge follows a stream of the hub by copying it.
 */
import { singleAttempt } from '../../cluster/rpc/machine/retry-policy.ts';
import type { CallContext, ServiceHandlers } from '../../cluster/rpc/service-types.ts';
import { tableLimits } from '../../cluster/table/machine/table-limits.ts';
import { onAbort } from '../../base/abort-listener.ts';
import { must } from '../../base/assert.ts';
import type { CancelToken } from '../../base/cancel.ts';
import { ClusterError } from '../../base/errors.ts';
import { healthOf } from '../../host/node-health.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { deflate } from '../../io/nodejs/deflate.ts';
import { serveAlarmChannel } from './alarm-channel.ts';
import { callLeader } from './call-leader.ts';
import type { OfferedStream, CollectedStream } from './hub-connection.ts';
import type { Access } from '../../cluster/access/api.ts';
import type { Compressor } from '../../io/codec/compressor.ts';
import { chunksOf, type NodeStreams, type Transfer } from '../../state/streams/api/engine.ts';
import { receiveEdgeStates } from '../devices/api/edge-states.ts';
import type { EdgeDirectory } from './directory/edge-directory.ts';
import { carryCalls } from './edge-calls.ts';
import type { EdgeMethods, FoundLog } from './edge-contract.ts';
import { fileHandlers } from './files/file-handlers.ts';
import { EdgePositions } from './limits/edge-positions.ts';
import { EdgeCapacity } from './limits/edge-capacity.ts';
import { deviceRequestHandlers } from './device-requests/device-request-handlers.ts';
import { PushQueue } from '../../base/collections/push-queue.ts';
import { serveLive } from './live-channel.ts';
import { OldEdges } from './old-edges.ts';
import { announceCarrier } from './silent-links.ts';
import type { SourcePaths } from './source-paths.ts';
import { Stoppage, type StoppageParts } from './stoppage.ts';
import { createRecordThrottle } from './record-throttle.ts';
import { storeParts, type StorePartsDeps } from './store-parts.ts';
import { createGroupFinder } from './topic-groups.ts';
import { createRecordIntake } from './record-intake.ts';
import type { Principal } from '../../cluster/access/principal.ts';
import { isFileStream, createFileStreamRefusal } from '../../cluster/access/system-names.ts';
import type { LaneCodec } from '../../io/codec/api.ts';
import type { StreamSource } from '../../state/streams/api.ts';
import { createEdgeQuotas, type EdgeQuotas } from './limits/edge-quotas.ts';
import { usageOf } from '../../host/node-usage.ts';
import type { Registry, RegistryState } from '../../state/registry/api.ts';
import { registry } from '../../state/registry/feature.ts';

/** Maximum number of streams that one edge may offer. */
const offeredMax = 10_000;

/** Dependencies for planning the transfers of an edge. */
interface HubParts extends StoppageParts {
  readonly streams: NodeStreams;
  readonly paths: SourcePaths;
  readonly compressor: Compressor;
}

/**
 * Creates the hub's handlers for `edgeContract`. Every handler first checks that the caller's account may act as an
 * edge. An edge may write only to streams that collect from it, and read only those that its account may follow.
 *
 * For streams, an edge calls `plan` to learn what the hub collects, `position` to learn where to resume, and `send` to
 * transfer records. It copies streams of the hub with `find`, `follow` and `followed`. The channels `live`, `calls` and
 * `devices` carry events, calls and device states. Any hub node can serve an edge, because requests are forwarded to
 * the leader of each stream.
 */
export function edgeHandlers(
  host: FeatureHost<{ readonly access: Access }>,
  streams: NodeStreams,
  { paths, directory }: { readonly paths: SourcePaths; readonly directory: EdgeDirectory },
  codec: LaneCodec,
): ServiceHandlers<EdgeMethods> {
  const { access } = host.options;
  const { bus, rpc } = host.clusterParts;
  const { logger, metrics, readHeap, compressor = deflate } = host.environment;
  const health = healthOf(host);
  // For each log that an edge sends and each hub stream that it copies, the hub stores how far the copying has got. The
  // edge chooses the names of these positions, so their total memory must be limited.
  const positionLimit = new EdgePositions({ logger, concerns: health }, readHeap?.().limitBytes);
  const groupsOf = createGroupFinder(host);
  const authorizeEdge = (context: CallContext): Principal => admitEdge(access, context);
  const quotasOf = (context: CallContext): EdgeQuotas => createEdgeQuotas(usageOf(host), authorizeEdge(context));
  const authorizeWrite = (target: string, context: CallContext): readonly StreamSource[] =>
    requireSources(streams, target, authorizeEdge(context));
  // Shared by the `calls` channels of all edges, so that a new channel can end the one that it replaces.
  const callChannelClosers = new Map<string, () => void>();
  const receiveStates = receiveEdgeStates(host);
  const storeTransfer = createRecordIntake(host, streams, codec);
  const hub = { host, directory, oldEdges: new OldEdges(host) };
  const uploadLimitsOf = createUploadLimitsFinder(host);
  return {
    plan: ({ offered }, context) => {
      authorizeEdge(context);
      return planFor({ streams, paths, logger, concerns: health, compressor }, offered, context);
    },
    live: (messages, context) => {
      const edge = authorizeEdge(context).name;
      // The edge may open this channel because its previous connection has died without the hub noticing. Ask all hub
      // nodes to check their connections to this edge, so that they stop routing requests to a dead one.
      void announceCarrier(host, edge);
      return serveLive(messages, { bus, logger, metrics, groupsOf, edge, quotas: quotasOf(context) }, hub);
    },
    calls: (messages, context) => {
      const { caller: edge } = context;
      const principal = authorizeEdge(context);
      const quotas = quotasOf(context);
      return carryCalls(messages, { rpc, logger, edge, peer: edge, principal, quotas, running: callChannelClosers });
    },
    devices: (states, context) => receiveStates(states, authorizeEdge(context)),
    alarms: (messages, context) => serveAlarmChannel(host, messages, authorizeEdge(context)),
    position: ({ stream, log }, context) => {
      authorizeWrite(stream, context);
      positionLimit.admit(context.caller, 'log', stream, log);
      return callLeader(streams, stream, (leader) => leader.transferPosition(stream, log));
    },
    send: (messages, context) => {
      const open = (stream: string, log: string): ((transfer: Transfer) => Promise<number>) => {
        authorizeWrite(stream, context);
        positionLimit.admit(context.caller, 'log', stream, log);
        return (transfer) =>
          storeTransfer(transfer, { edge: authorizeEdge(context), stream, sources: authorizeWrite(stream, context) });
      };
      const limits = uploadLimitsOf(authorizeEdge(context));
      return storeParts(messages, { open, compressor, ...limits });
    },
    cutOff: (_, context) => {
      authorizeEdge(context);
      return watchCutOff(host.api(registry), host.stopRequested, context.signal);
    },
    ...followHandlers(access, streams, paths, positionLimit),
    ...fileHandlers(host, authorizeEdge),
    ...deviceRequestHandlers(host, authorizeEdge),
  };
}

type UploadLimits = Pick<StorePartsDeps, 'capacity' | 'throttle'>;

/**
 * Creates the lookup of the memory and rate limits that all `send` channels of one edge share. A change of the edge's
 * account creates a new `Principal` object, so the edge then gets new limits with its new quotas.
 */
function createUploadLimitsFinder(host: FeatureHost): (edge: Principal) => UploadLimits {
  const limitsByEdge = new WeakMap<Principal, UploadLimits>();
  return (edge) => {
    const limits = limitsByEdge.get(edge) ?? createUploadLimits(host, edge);
    limitsByEdge.set(edge, limits);
    return limits;
  };
}

/**
 * The methods by which an edge copies streams of its hub: `find` identifies the log, `follow` reads it, and `followed`
 * reports how far the edge has stored it. `feeding` lists the edge's own streams whose records reach a hub stream, so
 * that the edge can detect cycles.
 */
function followHandlers(
  access: Access,
  streams: NodeStreams,
  paths: SourcePaths,
  positionLimit: EdgePositions,
): Pick<ServiceHandlers<EdgeMethods>, 'find' | 'follow' | 'followed' | 'feeding'> {
  const checkFollow = (stream: string, context: CallContext): void => requireFollow(admitEdge(access, context), stream);
  return {
    find: ({ stream }, context) => {
      checkFollow(stream, context);
      return findLog(streams, stream);
    },
    follow: async ({ stream, log, from: sequence, topics: patterns }, context) => {
      checkFollow(stream, context);
      checkFollowedPatterns(patterns);
      const from = { kind: 'sequence', sequence } as const;
      // `tellsProgress` also yields chunks without records, so that the edge's position advances past filtered ones.
      const request = { stream, log, from, patterns, untilNow: false, tellsProgress: true };
      return chunksOf(await streams.hostOf(stream).read(request));
    },
    followed: async ({ stream, target, before }, context) => {
      checkFollow(stream, context);
      await positionLimit.countStored(context.caller, stream, async () => {
        const { consumers = [] } = await streams.hostOf(stream).info(stream);
        return consumers.map(({ name }) => name);
      });
      positionLimit.admit(context.caller, 'follower', stream, target);
      // The edge's position is stored as a consumer of the stream. `before` is the first sequence that it is missing.
      const request = { stream, consumer: `${context.caller}.${target}`, settings: {} };
      return streams.hostOf(stream).acknowledge(request, before - 1, singleAttempt);
    },
    feeding: ({ stream }, context) => {
      checkFollow(stream, context);
      return paths.listFeedingEdgeStreams(stream, context.caller);
    },
  };
}

/**
 * Implements `cutOff`, which yields whether this node has lost contact with the cluster's registry. Streams with strict
 * replication then accept no records here, so the edge should move to another hub node. Fails as soon as this node
 * begins to stop. A hub without a registry has no such streams, and always yields false.
 */
async function* watchCutOff(
  { isPresent, state$ }: Pick<Registry, 'state$'> & { readonly isPresent: boolean },
  stopRequested: CancelToken,
  signal: AbortSignal,
): AsyncGenerator<boolean, undefined> {
  if (stopRequested.cancelled) throw stoppingError();
  const states = new PushQueue<boolean>();
  const end = (): void => states.end();
  const next = (state: RegistryState): void => states.push(state !== 'connected' && state !== 'reconnected');
  const fail = (error: unknown): void => states.fail(ClusterError.from(error, 'unavailable'));
  const watching = isPresent ? state$.subscribe({ next, error: fail, complete: end }) : undefined;
  if (!isPresent) states.push(false);
  const unlistens = [onAbort(signal, end), stopRequested.listen(() => states.fail(stoppingError()))];
  try {
    yield* states;
  } finally {
    for (const unlisten of unlistens) unlisten();
    watching?.unsubscribe();
  }
  return undefined;
}

function stoppingError(): ClusterError {
  return new ClusterError('stopped', 'this node of the hub stops');
}

function admitEdge(access: Access, { caller }: CallContext): Principal {
  const principal = access.principalOf(caller);
  if (principal.allows('edge', caller)) return principal;
  throw new ClusterError('unauthorized', `account ${caller} may not act as an edge: give it edge: true`);
}

function requireSources(streams: NodeStreams, target: string, { name }: Principal): readonly StreamSource[] {
  const sources = (streams.definitionOf(target)?.sources ?? []).filter(({ edge }) => edge === '*' || edge === name);
  if (sources.length > 0) return sources;
  throw new ClusterError('unauthorized', `stream ${target} does not collect from edge ${name}`);
}

function requireFollow(edge: Principal, stream: string): void {
  if (edge.allows('follow', stream)) return;
  if (isFileStream(stream)) throw createFileStreamRefusal();
  const advice = `add it to follow in the account`;
  throw new ClusterError('unauthorized', `edge ${edge.name} may not follow stream ${stream} of its hub: ${advice}`);
}

/**
 * Fetches the log id, next sequence and generations of a stream from its leader. A new generation begins each time the
 * log is opened, as after a restart.
 */
export async function findLog(streams: NodeStreams, stream: string): Promise<FoundLog> {
  const { id, next, lives } = await streams.hostOf(stream).sourceInfo(stream, singleAttempt);
  return { log: must(id, 'the id of a log'), next: must(next, 'the end of a log'), lives };
}

/**
 * Yields the plan of an edge, initially and after each change: those of its `offered` streams that the hub collects. A
 * stream is omitted if copying it would make records flow in a cycle. A `Stoppage` then raises a health warning, until
 * a later plan no longer has that problem.
 */
async function* planFor(
  { streams, paths, logger, concerns, compressor }: HubParts,
  offered: readonly OfferedStream[],
  { caller, signal }: CallContext,
): AsyncGenerator<readonly CollectedStream[], undefined> {
  if (offered.length > offeredMax) throw new ClusterError('too-large', `an edge may offer ${offeredMax} streams`);
  const names = offered.map(({ stream }) => stream);
  const changes = new PushQueue<true>();
  const unlisten = streams.listen(() => changes.push(true));
  const end = (): void => changes.end();
  signal.addEventListener('abort', end, { once: true });
  const offer = { edge: caller, offered };
  paths.offers.add(offer);
  // A cycle is possible only if the edge has records from this hub.
  const hasRecordsFromHub = offered.some(({ from = [] }) => from.length > 0);
  let stoppages: Stoppage[] = [];
  const isFreeOfCycles = async ({ target }: CollectedStream): Promise<boolean> => {
    try {
      if (hasRecordsFromHub) await paths.check(target, streams.definitionOf(target));
      return true;
    } catch (error) {
      const stoppage = new Stoppage(`transfer from edge ${caller} to stream ${target}`, { logger, concerns });
      if (stoppage.report(error)) stoppages.push(stoppage);
      else logger.error('a stream does not collect from an edge', { stream: target, edge: caller, error });
      return false;
    }
  };
  const acceptedCompressors = [compressor.name];
  try {
    let lastPlanJson = '';
    for (;;) {
      const candidates = streams.collectorsOf(caller, names);
      const previousStoppages = stoppages;
      stoppages = [];
      const valid = await Promise.all(candidates.map(isFreeOfCycles));
      for (const stoppage of previousStoppages) stoppage.end();
      const requested: CollectedStream[] = [];
      for (const [index, candidate] of candidates.entries()) {
        if (valid[index] === true) requested.push({ ...candidate, accepts: acceptedCompressors });
      }
      const planJson = JSON.stringify(requested);
      if (planJson !== lastPlanJson) yield requested;
      lastPlanJson = planJson;
      if ((await changes.next()).done === true) return undefined;
      // The next iteration covers all changes so far.
      changes.clear();
    }
  } finally {
    for (const stoppage of stoppages) stoppage.end();
    paths.offers.delete(offer);
    unlisten();
    signal.removeEventListener('abort', end);
  }
}

/** Limits the size of the patterns. They come from the definition of an edge stream, which has the same limit. */
function checkFollowedPatterns(patterns: readonly string[] = []): void {
  const { valueBytesMax: charsMax } = tableLimits;
  if (patterns.length <= charsMax && patterns.reduce((sum, { length }) => sum + length, 0) <= charsMax) return;
  throw new ClusterError('too-large', `the patterns of a source may have ${charsMax} characters`, { ran: false });
}

/** Creates the memory and rate limits for the records that one edge sends. */
function createUploadLimits(host: FeatureHost, edge: Principal): UploadLimits {
  return { capacity: new EdgeCapacity(), throttle: createRecordThrottle(usageOf(host), edge, host.environment.clock) };
}
