import type { NodeId } from '../../base/ids.js';
import type { Unlisten } from '../../base/listeners.js';
import type { PayloadView } from '../../base/payload-view.js';

/** The compiler compares a plain callback in one direction only, and would then refuse a program's own links in place of those of a node. */
type Bivariant<Callback> = Callback & Record<never, never>;

/**
 * The links of this node: one connection to each peer, over which all data between nodes travels. A link carries RSocket streams. Users
 * of this interface never see frames or sockets. `View` is the type of received payloads.
 */
export interface Links<View = PayloadView> {
  readonly self: NodeId;
  /** Every link that is up: peers, guests and RSocket clients. */
  links(): readonly Link<View>[];
  /** The link to the peer of this name that is up now. */
  findLink(name: string): Link<View> | undefined;
  /** Reports links that come up and go down. `up` and `down` alternate for one peer. The listener is never called inside this call. */
  listen(listener: (event: LinkEvent<View>) => void): Unlisten;
  /** Accepts the streams of one kind that peers open. Each kind has one acceptor; a second one throws. */
  serve(kind: StreamKind, accept: Bivariant<StreamAcceptor<View>>): Unlisten;
  /**
   * Sends one request to a node that may have no link yet, and receives its answer. It uses the link, or a short-lived connection.
   * `done` is called exactly once, within `timeoutMs`, never inside this call; `undefined` means that no answer came.
   */
  exchange(request: ExchangeRequest, done: (answer: Uint8Array | undefined) => void): void;
}

/** What `exchange` sends, and to which node. */
export interface ExchangeRequest {
  readonly address: string;
  /** The name that the node at this address must have; `undefined` accepts any node. */
  readonly name: string | undefined;
  readonly kind: StreamKind;
  readonly data: Uint8Array;
  readonly timeoutMs: number;
}

/** The module that a stream belongs to. It travels as a number, see `cluster/link/stream-kinds.ts`. */
export type StreamKind = 'rpc' | 'bus' | 'table' | 'swim' | 'placement' | 'mqtt' | 'registry' | 'relay' | 'clock';

/**
 * `peer`: a node of the cluster. `guest`: a scalebus program that is no member. `stock`: any other RSocket client; it opens
 * `rpc` streams only. Statistics show these words, so they stay.
 */
export type LinkRole = 'peer' | 'guest' | 'stock';

/** Begins a capability that is a trait of one node. It counts whether the other side has it or not. */
export const traitMark = 'has:';

/** Says in hello which label a node has, which follows this prefix. */
export const labelCapability: string = `${traitMark}label:`;

/** The other end of a link. Hello proved what is said here. */
export interface LinkPeer extends NodeId {
  /** Set for a guest that proved an account of its own instead of the cluster key, and for an RSocket client that acts as one. It may only make calls, and only those that accounts are for. */
  readonly account?: string;
  readonly role: LinkRole;
  readonly address: string;
  /** The highest wire version that both sides support. */
  readonly wireVersion: number;
  /** Optional features that both sides support, and the traits of the peer. */
  readonly capabilities: ReadonlySet<string>;
  /** Only for an RSocket client: the media type of data that its SETUP named. */
  readonly dataType?: string;
  /** @internal Throws `unauthorized` unless its login may call the service. A token may allow less than its account. */
  readonly requireCall?: (service: string) => void;
}

/**
 * Why a link went down. `left`: the peer shut down gracefully. `replaced`: a newer connection, or a restarted peer, took its place. `closed`:
 * one side closed it. `reset`: the network or the peer's system reset it. `silent`: nothing came for too long. `protocol`: one side broke
 * the protocol. `stopped`: this node stopped.
 */
export type LinkEnd = 'left' | 'replaced' | 'closed' | 'reset' | 'silent' | 'protocol' | 'stopped';

/** A change of one link. */
export type LinkEvent<View = PayloadView> =
  | { readonly kind: 'up'; readonly link: Link<View> }
  | { readonly kind: 'down'; readonly link: Link<View>; readonly reason: LinkEnd };

/** One connection to one peer. After it went down it stays down: a reconnect makes a new `Link`. */
export interface Link<View = PayloadView> {
  /** Unique in this process, and larger for later links. */
  readonly id: number;
  readonly peer: LinkPeer;
  readonly up: boolean;
  /** Bytes that the operating system has not taken yet. Above a limit, `credit` of every stream is 0. */
  readonly bufferedBytes: number;
  /** Most bytes that metadata and data of one request or item may have together. More MUST NOT be sent: every peer refuses it. */
  readonly payloadMaxBytes: number;
  /**
   * Opens a stream. Returns `'down'` or `'full'` (the limit of streams) when nothing was sent; then the peer has certainly not run it.
   * The caller MUST NOT change payload bytes after this call, nor after `next`: long payloads are sent without a copy.
   */
  open(request: StreamRequest, sink: StreamSink<View>): Stream<View> | 'down' | 'full';
  /** Ends the link, for example after a peer sent something that no correct node sends. */
  close(reason: LinkEnd): void;
}

/** The interaction model of a stream (RSocket 1.0, Interaction Models). */
export type Interaction = 'fire-and-forget' | 'response' | 'stream' | 'channel';

/** The request that opens a stream. */
export interface StreamRequest {
  readonly kind: StreamKind;
  readonly interaction: Interaction;
  /** Read by the acceptor of this kind, which defines its format. */
  readonly metadata: Uint8Array;
  readonly data: Uint8Array;
  /** Items that the peer may send at first; at least 1 where items are expected. */
  readonly credit: number;
}

/** One stream as this side uses it. After the stream ended, every method does nothing. */
export interface Stream<View = PayloadView> {
  readonly link: Link<View>;
  /** Items that may be sent now: as many as the peer requested, or 0 while too many bytes wait on the link. */
  readonly credit: number;
  /** Optional. True if `open` has copied the request, so that the link keeps no reference to its bytes. */
  readonly isRequestCopied?: boolean;
  /** Sends one item; only with `credit` above 0 (a `response` has credit 1). */
  next(metadata: Uint8Array, data: Uint8Array): void;
  /** Optional. Like `next` without metadata, but keeps no reference to `data`, so that the caller can reuse its buffer. */
  nextLent?(data: Uint8Array): void;
  /** Optional. Sends `head` and `rest` as one item without metadata, and copies neither. They MUST NOT change later. */
  nextJoined?(head: Uint8Array, rest: Uint8Array): void;
  /** Sends the last item. */
  nextAndComplete(metadata: Uint8Array, data: Uint8Array): void;
  /** Ends this direction. */
  complete(): void;
  /** Ends both directions with an error. `code` is one of `streamErrorCodes`; `data` describes the error. */
  fail(code: number, data: Uint8Array): void;
  /** Allows the peer `count` more items. */
  request(count: number): void;
  /** Asks the peer to stop. The sink is not called again. */
  cancel(): void;
}

/** Receives what happens on a stream. The methods MUST NOT throw. `onComplete`, `onFail` and `onCancel` are called at most once. */
export interface StreamSink<View = PayloadView> {
  /** One item came. The view and its bytes are valid only during the call. */
  onNext(payload: View): void;
  /** The peer sends no more items. */
  onComplete(): void;
  /** The stream failed; both directions ended. */
  onFail(fault: StreamFault): void;
  /** `stream.credit` went from 0 to more. */
  onCredit(): void;
  /** The peer wants no more items from this side. On a channel it may still send its own. */
  onCancel(): void;
}

/**
 * Why a stream failed. `remote`: the peer sent an error. `link`: the link ended; `written: false` proves that the peer never saw the
 * request.
 */
export type StreamFault =
  | { readonly kind: 'remote'; readonly code: number; readonly data: Uint8Array }
  | { readonly kind: 'link'; readonly reason: LinkEnd; readonly written: boolean };

/** A stream that a peer opened, as its acceptor sees it. */
export interface IncomingStream<View = PayloadView> {
  readonly interaction: Interaction;
  readonly stream: Stream<View>;
  /** The format of the request's metadata. `scalebus`: that of the stream's kind. `composite`: RSocket composite metadata. */
  readonly metadataForm: 'scalebus' | 'composite';
  /** The request's metadata and data, valid only during the call. */
  readonly payload: View;
  /** Items that may be sent at once: the requester's first request-n. */
  readonly credit: number;
}

/** Accepts a stream and returns the sink that listens to it. It MUST NOT throw. To refuse, call `stream.fail` and return any sink. */
export type StreamAcceptor<View = PayloadView> = (incoming: IncomingStream<View>) => StreamSink<View>;

/** RSocket 1.0 stream error codes (Error Codes), as `Stream.fail` and `StreamFault` carry them. */
export const streamErrorCodes = {
  /** The handler failed: it ran. */
  applicationError: 0x201,
  /** Refused before it ran: safe to retry elsewhere. */
  rejected: 0x202,
  /** Cancelled by the responder; it may have run. */
  canceled: 0x203,
  /** Malformed for this responder; it did not run. */
  invalid: 0x204,
} as const;
