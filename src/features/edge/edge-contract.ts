/**
 * The RPC contracts between an edge (a node or cluster at a remote site) and its hub, the central cluster. The edge
 * makes all calls. Over them, the two sides copy the records of streams in both directions, and exchange events,
 * service calls and device states.
 */
import { call, channel, defineService, stream } from '../../cluster/rpc/contract.ts';
import type { LogGeneration } from '../../state/streams/api/engine.ts';
import type { ValuesRequest } from '../devices/api/edge-states.ts';
import type { DeviceServices, FirmwareOrder } from '../devices/api/device-services.ts';
import type { EdgeMessage, HubMessage } from './api/alarm-channel.ts';
import type { HubFile, FilePartsRequest } from './api/hub-files.ts';
import type { EdgeOffer, OfferedStream, SentPart, CollectedStream } from './hub-connection.ts';
import type { CallMessage } from './call-message.ts';
import type { LiveMessage, LivePatterns } from './live-link.ts';
import type { StatusMessage } from './directory/edge-status.ts';
import type { ClockReading, ClockRequest } from './outbox/hub-clock.ts';
import type { OutboxResponse } from './outbox/outbox-messages.ts';
import type { FeedingStream } from './source-path.ts';

/**
 * The hub's first message on the channel `live`. It has the topic patterns that may cross, from the edge's point of
 * view.
 */
export interface LiveStart {
  readonly kind: 'start';
  readonly patterns: LivePatterns;
  /** The monotonic clock of the hub's node. */
  readonly hubMs: number;
}

/** What an edge sends on the channel `live`. */
export type FromEdge = LiveMessage | StatusMessage | ClockRequest;

/** What a hub sends on the channel `live`. */
export type FromHub = LiveMessage | LiveStart | OutboxResponse | ClockReading;

/** A message from an edge on the channel that transfers one log. The first message is `open`. */
export type ChannelMessage =
  | { readonly kind: 'open'; readonly stream: string; readonly log: string }
  | ({ readonly kind: 'part' } & SentPart);

/** Names a stream of the hub. */
export interface NamedStream {
  readonly stream: string;
}

/** The log of a source stream: its id, and the sequence of its next record. */
export interface FoundLog {
  readonly log: string;
  readonly next: number;
  /** Generations of the log, oldest first. A new generation begins each time the log is opened, as after a restart. */
  readonly lives: readonly LogGeneration[];
}

/** An edge's request to read a stream of the hub. */
export interface FollowRequest extends NamedStream {
  readonly log: string;
  readonly from: number;
  readonly topics?: readonly string[];
}

/** Reports that a stream of the edge has stored all records before a sequence. */
export interface FollowedPosition extends NamedStream {
  /** The stream of the edge. */
  readonly target: string;
  readonly before: number;
}

/**
 * Device requests that an edge forwards to its hub, for desired values (`wanted`) and for a pending firmware update.
 * `device` is the device's name at the edge. The response is `null` if the hub has nothing for that device, or the edge
 * has no permission for it.
 */
const deviceRequests = {
  wanted: call<{ readonly device: string }, Awaited<ReturnType<DeviceServices['wanted']>> | null>({ idempotent: true }),
  firmware: call<{ readonly device: string }, FirmwareOrder | null>({ idempotent: true }),
};

/** The methods that an edge calls on its hub. */
export type EdgeMethods = typeof edgeContract.methods;

/** The service that a hub provides to its edges. It is the only system service that an account may call. */
export const edgeContract = defineService('scalebus.edge', {
  version: '1.3.0',
  methods: {
    /** The edge offers its streams. The hub yields those that it wants to copy, initially and after each change. */
    plan: stream<{ readonly offered: readonly OfferedStream[] }, readonly CollectedStream[]>(),
    /**
     * Yields whether this hub node has lost its registry, initially and after each change. Fails with `stopped` when
     * the node begins to stop.
     */
    cutOff: stream<void, boolean>(),
    /** Carries bus events and requests in both directions. */
    live: channel<FromEdge, FromHub>(),
    /** Carries service calls in both directions. */
    calls: channel<CallMessage, CallMessage>(),
    /** Carries the states of the edge's devices to the hub. */
    devices: channel<unknown, true | ValuesRequest>(),
    /** Carries the edge's alarms to the hub, and requests about them back. */
    alarms: channel<EdgeMessage, HubMessage>(),
    /**
     * Returns the first sequence of an edge's log that the hub's `stream` does not have, from which the edge resumes.
     */
    position: call<{ readonly stream: string; readonly log: string }, number>({ idempotent: true }),
    /** Carries records to the hub, which responds with the first sequence that it has not stored yet. */
    send: channel<ChannelMessage, number>(),
    /** Identifies the log of a hub stream that the edge wants to copy. */
    find: call<NamedStream, FoundLog>({ idempotent: true }),
    /** Yields the records of a hub stream in encoded chunks. */
    follow: stream<FollowRequest, Uint8Array>(),
    /** Reports how far the edge has copied a hub stream. */
    followed: call<FollowedPosition>({ idempotent: true }),
    /** Lists the edge's own streams whose records reach a hub stream, so that the edge can detect a cycle. */
    feeding: call<NamedStream, readonly FeedingStream[]>({ idempotent: true }),
    // `file` and `fileParts` download a file of the hub. `ticket` is the signed part of its URL.
    file: call<{ readonly ticket: string }, HubFile>({ idempotent: true }),
    fileParts: stream<FilePartsRequest, Uint8Array>(),
    ...deviceRequests,
  },
});

/**
 * Internal service of the edge nodes that have a link to the hub. It forwards device requests for the other nodes of
 * the edge, which can have devices too.
 */
export const hubRequestsContract = defineService('scalebus.edge-questions', {
  version: '1.0.0',
  methods: deviceRequests,
});

/** Internal service of each hub node, about the edges that are connected to it. */
export const edgeOffersContract = defineService('scalebus.edge-offers', {
  version: '1.0.0',
  methods: {
    /** Lists the streams that these edges offer. */
    list: call<void, readonly EdgeOffer[]>({ idempotent: true }),
    /** Starts closing the unresponsive links of the named edge. */
    checkLinks: call<string>({ idempotent: true }),
  },
});
