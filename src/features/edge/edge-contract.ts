/**
 * The RPC contracts between an edge (a node or cluster at a remote site) and its hub, the central cluster.
 *
 * To send a stream, the edge calls `plan` to learn which streams the hub collects, `position` to learn where to resume,
 * and `send`. To copy a stream of the hub, it calls `find`, `follow` and `followed`. `feeding` lists the sources of a
 * stream, so that cycles can be detected. The channels `live`, `calls` and `devices` carry bus events, service calls
 * and device states.
 */
import { call, channel, defineService, stream } from '../../cluster/rpc/contract.js';
import type { LogGeneration } from '../../state/streams/api/engine.js';
import type { ValuesRequest } from '../devices/api/edge-states.js';
import type { DeviceServices, FirmwareOrder } from '../devices/api/device-services.js';
import type { HubFile, FilePartsRequest } from './api/hub-files.js';
import type { EdgeOffer, OfferedStream, SentPart, CollectedStream } from './hub-connection.js';
import type { CallMessage } from './call-message.js';
import type { LiveMessage, LivePatterns } from './live-link.js';
import type { FeedingStream } from './source-path.js';

/** The hub's first message on a live link. It has the topic patterns that may cross, from the edge's point of view. */
export interface LiveStart {
  readonly kind: 'start';
  readonly patterns: LivePatterns;
}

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
  /**
   * Generations of the log, oldest first. A generation is the records that were appended during one opening of the log.
   * Nodes of an earlier release omit them.
   */
  readonly lives?: readonly LogGeneration[];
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
    plan: stream<{ readonly offered: readonly OfferedStream[] }, readonly CollectedStream[]>(),
    /**
     * Yields whether this hub node has lost its registry, initially and after each change. Fails with `stopped` when
     * the node begins to stop.
     */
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
