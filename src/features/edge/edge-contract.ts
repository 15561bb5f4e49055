import {
  call,
  channel,
  defineService,
  type MethodDefinition,
  type ServiceContract,
  stream,
} from '../../cluster/rpc/contract.js';
import type { OfferedStream, SentPart, WantedStream } from './hub-connection.js';
import type { CallMessage } from './call-message.js';
import type { LiveMessage, LivePatterns } from './live-link.js';
import type { FeedingStream } from './source-path.js';
import type { EdgeOffer } from './source-paths.js';

/** The first message of a hub on a live link: what crosses it, seen from the edge. */
export interface LiveStart {
  readonly kind: 'start';
  readonly patterns: LivePatterns;
}

/** What an edge sends on the way of one log. The first message opens it. */
export type LineMessage =
  | { readonly kind: 'open'; readonly stream: string; readonly log: string }
  | ({ readonly kind: 'part' } & SentPart);

/** Names a stream of the hub. */
export interface NamedStream {
  readonly stream: string;
}

/** The records of a stream of the hub: the id of its log, and the sequence that the next record gets. */
export interface FoundLog {
  readonly log: string;
  readonly next: number;
}

/** What an edge reads of a stream of the hub. */
export interface FollowRequest extends NamedStream {
  readonly log: string;
  readonly from: number;
  readonly topics?: readonly string[];
}

/** Says that a stream of the edge has everything before a sequence. */
export interface FollowedPosition extends NamedStream {
  /** The stream of the edge. */
  readonly target: string;
  readonly before: number;
}

/** The methods by which an edge uses its hub. */
export type EdgeMethods = {
  readonly plan: MethodDefinition<'stream', { readonly offered: readonly OfferedStream[] }, readonly WantedStream[]>;
  readonly live: MethodDefinition<'channel', LiveMessage, LiveMessage | LiveStart>;
  readonly calls: MethodDefinition<'channel', CallMessage, CallMessage>;
  readonly devices: MethodDefinition<'channel', unknown, true>;
  readonly position: MethodDefinition<'call', { readonly stream: string; readonly log: string }, number>;
  readonly send: MethodDefinition<'channel', LineMessage, number>;
  readonly find: MethodDefinition<'call', NamedStream, FoundLog>;
  readonly follow: MethodDefinition<'stream', FollowRequest, Uint8Array>;
  readonly followed: MethodDefinition<'call', FollowedPosition, void>;
  readonly feeding: MethodDefinition<'call', NamedStream, readonly FeedingStream[]>;
};

/** The service of a hub for its edges. It is the only one that an account may call. */
export const edgeContract: ServiceContract<EdgeMethods> = defineService('scalebus.edge', {
  version: '1.3.0',
  methods: {
    plan: stream<{ readonly offered: readonly OfferedStream[] }, readonly WantedStream[]>(),
    live: channel<LiveMessage, LiveMessage | LiveStart>(),
    calls: channel<CallMessage, CallMessage>(),
    devices: channel<unknown, true>(),
    position: call<{ readonly stream: string; readonly log: string }, number>({ idempotent: true }),
    send: channel<LineMessage, number>(),
    find: call<NamedStream, FoundLog>({ idempotent: true }),
    follow: stream<FollowRequest, Uint8Array>(),
    followed: call<FollowedPosition>({ idempotent: true }),
    feeding: call<NamedStream, readonly FeedingStream[]>({ idempotent: true }),
  },
});

/** The methods by which the nodes of a hub know each other's edges. */
export type EdgeOffersMethods = {
  readonly list: MethodDefinition<'call', void, readonly EdgeOffer[]>;
};

/** The internal service of a hub's nodes: what the edges have that are connected to this node. */
export const edgeOffersContract: ServiceContract<EdgeOffersMethods> = defineService('scalebus.edge-offers', {
  version: '1.0.0',
  methods: { list: call<void, readonly EdgeOffer[]>({ idempotent: true }) },
});
