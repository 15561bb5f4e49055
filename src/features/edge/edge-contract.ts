import { call, channel, defineService, stream } from '../../cluster/rpc/contract.js';
import type { Life } from '../../state/streams/api/engine.js';
import type { ValuesRequest } from '../devices/api/edge-states.js';
import type { DeviceServices, FirmwareOrder } from '../devices/api/device-services.js';
import type { HubFile, WantedParts } from './api/hub-files.js';
import type { EdgeOffer, OfferedStream, SentPart, WantedStream } from './hub-connection.js';
import type { CallMessage } from './call-message.js';
import type { LiveMessage, LivePatterns } from './live-link.js';
import type { FeedingStream } from './source-path.js';

/** The first message of a hub on a live link: what crosses it, seen from the edge. */
export interface LiveStart {
  readonly kind: 'start';
  readonly patterns: LivePatterns;
}

/** What an edge sends on the way of one log. The first message opens it. */
export type ChannelMessage =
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
  /** Oldest first. Nodes with an earlier release do not say them. */
  readonly lives?: readonly Life[];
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

/** A question names its device as the edge does. The answer is `null` if the hub has nothing for that device, or may not tell the edge. */
const deviceQuestions = {
  wanted: call<{ readonly device: string }, Awaited<ReturnType<DeviceServices['wanted']>> | null>({ idempotent: true }),
  firmware: call<{ readonly device: string }, FirmwareOrder | null>({ idempotent: true }),
};

/** The methods by which an edge uses its hub. */
export type EdgeMethods = typeof edgeContract.methods;

/** The service of a hub for its edges. It is the only one that an account may call. */
export const edgeContract = defineService('scalebus.edge', {
  version: '1.3.0',
  methods: {
    plan: stream<{ readonly offered: readonly OfferedStream[] }, readonly WantedStream[]>(),
    /** Whether this node of the hub has lost its registry: now, and after each change. Fails with `stopped` when the node begins to stop. */
    cutOff: stream<void, boolean>(),
    live: channel<LiveMessage, LiveMessage | LiveStart>(),
    calls: channel<CallMessage, CallMessage>(),
    devices: channel<unknown, true | ValuesRequest>(),
    position: call<{ readonly stream: string; readonly log: string }, number>({ idempotent: true }),
    send: channel<ChannelMessage, number>(),
    find: call<NamedStream, FoundLog>({ idempotent: true }),
    follow: stream<FollowRequest, Uint8Array>(),
    followed: call<FollowedPosition>({ idempotent: true }),
    feeding: call<NamedStream, readonly FeedingStream[]>({ idempotent: true }),
    file: call<{ readonly ticket: string }, HubFile>({ idempotent: true }),
    fileParts: stream<WantedParts, Uint8Array>(),
    ...deviceQuestions,
  },
});

/** The internal service of the nodes of an edge that have a link to the hub. Other nodes of the edge can have devices too. */
export const hubQuestionsContract = defineService('scalebus.edge-questions', {
  version: '1.0.0',
  methods: deviceQuestions,
});

/** The internal service of a hub's nodes, about the edges that are connected to each of them. */
export const edgeOffersContract = defineService('scalebus.edge-offers', {
  version: '1.0.0',
  methods: {
    /** What these edges have. */
    list: call<void, readonly EdgeOffer[]>({ idempotent: true }),
    /** Begins to close the silent links of the named edge. */
    checkLinks: call<string>({ idempotent: true }),
  },
});
