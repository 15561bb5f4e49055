import type { RpcManager } from '../../cluster/rpc/rpc-manager.js';
import type { CallContext, ServiceHandlers } from '../../cluster/rpc/service-types.js';
import { ClusterError } from '../../core/errors.js';
import type { OfferedStream, WantedStream } from './hub-connection.js';
import type { Logger } from '../../core/logger.js';
import { LiveLink, type LiveMessage, type LivePatterns, type TopicGroups } from './live-link.js';
import type { Access } from '../../cluster/access/api.js';
import type { BusApi } from '../../cluster/bus/api.js';
import type { Metrics } from '../../io/metrics/api.js';
import type { Compressor } from '../../io/codec/compressor.js';
import {
  checkCollectable,
  chunksOf,
  type NodeStreams,
  prefixTopics,
  type Transfer,
} from '../../state/streams/api/engine.js';
import { type OpenEdgeDevices, takeEdgeStates } from '../devices/api/edge-states.js';
import { carryCalls } from './edge-calls.js';
import type { EdgeMethods, FoundLog, LiveStart } from './edge-contract.js';
import type { EdgeOffers } from './edge-offers.js';
import { PushQueue } from '../../core/collections/push-queue.js';
import type { SourcePaths } from './source-paths.js';
import { storeParts } from './store-parts.js';

/** Streams that one edge may offer. */
const offeredMax = 10_000;

/** What a hub serves its edges with. */
export interface HubParts {
  readonly streams: NodeStreams;
  readonly bus: BusApi;
  readonly rpc: RpcManager;
  readonly access: Access;
  readonly openDevices: OpenEdgeDevices;
  readonly offers: EdgeOffers;
  readonly paths: SourcePaths;
  readonly logger: Logger;
  readonly metrics: Metrics;
  readonly groupsOf: (topic: string) => TopicGroups;
  readonly compressor: Compressor | undefined;
}

/** Serves the edges of this cluster. An edge may write only to streams that collect from it, and read only those that its account may follow. */
export function edgeHandlers(parts: HubParts): ServiceHandlers<EdgeMethods> {
  const { streams, access, paths } = parts;
  const checkFollow = (stream: string, { caller }: CallContext): void => {
    if (access.allows(caller, 'follow', stream)) return;
    const todo = `add it to follow in the account`;
    throw new ClusterError('unauthorized', `edge ${caller} may not follow stream ${stream} of its hub: ${todo}`);
  };
  const check = (target: string, { caller }: CallContext): void => {
    const sources = streams.definitionOf(target)?.sources ?? [];
    if (sources.some(({ edge }) => edge === '*' || edge === caller)) return;
    throw new ClusterError('unauthorized', `stream ${target} does not collect from edge ${caller}`);
  };
  const running = new Map<string, () => void>();
  return {
    plan: ({ offered }, context) => planFor(parts, offered, context),
    live: (messages, context) => serveLive(parts, messages, context),
    calls: (messages, { caller: edge }) => {
      const { rpc, logger } = parts;
      const isOffered = (service: string): boolean => access.allows(edge, 'call', service);
      const isWanted = (service: string): boolean => access.allows(edge, 'serve', service);
      return carryCalls(messages, { rpc, logger, edge, peer: edge, isOffered, isWanted, running });
    },
    devices: takeEdgeStates(access, parts.openDevices),
    position: ({ stream, log }, context) => {
      check(stream, context);
      return streams.hostOf(stream).transferPosition(stream, log);
    },
    send: (messages, context) => {
      const open = (stream: string): ((transfer: Transfer) => Promise<number>) => {
        check(stream, context);
        const prefix = access.prefixOf?.(context.caller);
        return (transfer) =>
          streams.hostOf(stream).transfer(stream, prefix === undefined ? transfer : prefixTopics(transfer, prefix));
      };
      return storeParts(messages, { open, compressor: parts.compressor });
    },
    find: ({ stream }, context) => {
      checkFollow(stream, context);
      return findLog(streams, stream);
    },
    follow: async ({ stream, log, from: sequence, topics: patterns }, context) => {
      checkFollow(stream, context);
      const from = { kind: 'sequence', sequence } as const;
      const request = { stream, log, from, patterns, untilNow: false, tellsProgress: true };
      return chunksOf(await streams.hostOf(stream).read(request));
    },
    followed: ({ stream, target, before }, context) => {
      checkFollow(stream, context);
      const request = { stream, consumer: `${context.caller}.${target}`, settings: {} };
      return streams.hostOf(stream).acknowledge(request, before - 1);
    },
    feeding: ({ stream }, context) => {
      checkFollow(stream, context);
      return paths.feedingOf(stream, context.caller);
    },
  };
}

/** The records of a stream, wherever its home is. */
export async function findLog(streams: NodeStreams, stream: string): Promise<FoundLog> {
  const { id: log, next, definition } = await streams.hostOf(stream).info(stream);
  checkCollectable(stream, definition);
  if (log !== undefined && next !== undefined) return { log, next };
  throw new ClusterError('incompatible', `the home of stream ${stream} has an older release: update it`);
}

/** Yields what the cluster collects from an edge, and again whenever that has changed. */
async function* planFor(
  { streams, offers, paths, logger, compressor }: HubParts,
  offered: readonly OfferedStream[],
  { caller, signal }: CallContext,
): AsyncGenerator<readonly WantedStream[], undefined> {
  if (offered.length > offeredMax) throw new ClusterError('too-large', `an edge may offer ${offeredMax} streams`);
  const names = offered.map(({ stream }) => stream);
  const changes = new PushQueue<true>();
  const unlisten = streams.listen(() => changes.push(true));
  const end = (): void => changes.end();
  signal.addEventListener('abort', end, { once: true });
  const withdraw = offers.add(caller, offered);
  // Only what the edge has from here can go in a circle.
  const isFollowing = offered.some(({ from = [] }) => from.length > 0);
  const isSound = async ({ target }: WantedStream): Promise<boolean> => {
    try {
      if (isFollowing) await paths.check(target, streams.definitionOf(target));
      return true;
    } catch (error) {
      logger.error('a stream does not collect from an edge', { stream: target, edge: caller, error });
      return false;
    }
  };
  const accepts = compressor === undefined ? [] : [compressor.name];
  try {
    let last = '';
    for (;;) {
      const all = streams.collectorsOf(caller, names);
      const sound = await Promise.all(all.map(isSound));
      const wanted: WantedStream[] = [];
      for (const [index, one] of all.entries()) if (sound[index] === true) wanted.push({ ...one, accepts });
      const text = JSON.stringify(wanted);
      if (text !== last) yield wanted;
      last = text;
      if ((await changes.next()).done === true) return undefined;
      // All changes up to now are answered together.
      changes.clear();
    }
  } finally {
    withdraw();
    unlisten();
    signal.removeEventListener('abort', end);
  }
}

/** Messages that wait for a slow edge. Further events are dropped, because they are of the moment. */
const waitingMax = 10_000;

/** The hub's side of a live link. The rights of the account say what crosses it. */
async function* serveLive(
  { bus, access, logger, metrics, groupsOf }: HubParts,
  messages: AsyncIterable<LiveMessage>,
  { caller }: CallContext,
): AsyncGenerator<LiveMessage | LiveStart, undefined> {
  const { publish, subscribe, answer, request } = access.rightsOf(caller);
  const queue = new PushQueue<LiveMessage>();
  const link = new LiveLink({
    bus,
    logger,
    metrics,
    groupsOf,
    prefix: access.prefixOf?.(caller),
    edge: caller,
    patterns: { sent: subscribe, asked: answer, accepted: publish, answered: request },
    send: (message) => queue.push(message),
    hasRoom: () => queue.size < waitingMax,
  });
  const receive = async (): Promise<void> => {
    for await (const message of messages) link.receive(message);
  };
  // The edge has gone: the end of its messages is the end of the link.
  void receive().then(
    () => queue.end(),
    () => queue.end(),
  );
  const patterns: LivePatterns = { sent: publish, asked: request, accepted: subscribe, answered: answer };
  try {
    yield { kind: 'start', patterns };
    yield* queue;
  } finally {
    link.stop();
  }
  return undefined;
}
