import type { NodeId } from '../../base/ids.ts';
import type { Unlisten } from '../../base/listeners.ts';
import type { PayloadView } from '../../base/payload-view.ts';
import type { SocketReads } from './socket-reads.ts';

/**
 * Makes a callback type bivariant. The compiler checks a plain callback in one direction only, and would then reject a
 * program's own links in place of a node's.
 */
type Bivariant<Callback> = Callback & Record<never, never>;

/**
 * The links of this node: one connection to each peer, over which all data between nodes travels. A link carries
 * RSocket streams. Users of this interface never see frames or sockets. `View` is the type of received payloads.
 */
export interface Links<View = PayloadView> {
  readonly self: NodeId;
  /** Every link that is up: peers, guests and RSocket clients. */
  links(): readonly Link<View>[];
  /** The link to the peer of this name that is up now. */
  findLink(name: string): Link<View> | undefined;
  /**
   * Reports links that come up and go down. `up` and `down` alternate for one peer. The listener is never called inside
   * this call.
   */
  listen(listener: (event: LinkEvent<View>) => void): Unlisten;
  /** Accepts the streams of one kind that peers open. Each kind has one acceptor; a second one throws. */
  serve(kind: StreamKind, accept: Bivariant<StreamAcceptor<View>>): Unlisten;
  /**
   * Sends one request to a node that may have no link yet, over the link or a short-lived connection. `done` is called
   * exactly once, within `timeoutMs`, and never synchronously. It gets the response, or `undefined` if none arrived.
   */
  exchange(request: ExchangeRequest, done: (response: Uint8Array | undefined) => void): void;
}

/** The request and the destination of `exchange`. */
export interface ExchangeRequest {
  readonly address: string;
  /** The name that the node at this address must have; `undefined` accepts any node. */
  readonly name: string | undefined;
  readonly kind: StreamKind;
  readonly data: Uint8Array;
  readonly timeoutMs: number;
}

/** The module that a stream belongs to. It is encoded as one byte; see `cluster/link/stream-kinds.ts`. */
export type StreamKind = 'rpc' | 'bus' | 'table' | 'swim' | 'placement' | 'mqtt' | 'registry' | 'relay' | 'clock';

/**
 * `peer`: a node of the cluster. `guest`: a scalebus program that is not a member. `stock`: any other RSocket client,
 * which only opens `rpc` streams. These values appear in statistics, so they must not change.
 */
export type LinkRole = 'peer' | 'guest' | 'stock';

/**
 * Prefix of a *trait*: a capability that describes one node. Unlike other capabilities, it applies even if the other
 * side does not have it.
 */
export const traitPrefix = 'has:';

/**
 * Prefix of the capability with which a node announces its label in the handshake. Nodes gossip only with those that
 * have the same label.
 */
export const labelCapability: string = `${traitPrefix}label:`;

/** The other side of a link, as authenticated by the handshake. */
export interface LinkPeer extends NodeId {
  /**
   * The account of a guest that authenticated with an account key instead of the cluster key, or of an RSocket client
   * that logged in. Such a peer may only make calls, and only those that are open to accounts.
   */
  readonly account?: string;
  readonly role: LinkRole;
  readonly address: string;
  /** The highest wire version that both sides support. */
  readonly wireVersion: number;
  /** Optional features that both sides support, and the traits of the peer. */
  readonly capabilities: ReadonlySet<string>;
  /** @internal The name that `authenticate` gave an RSocket client. Several links may have the same one. */
  readonly clientName?: string;
  /** The data MIME type from the SETUP frame of an RSocket client. Undefined for other roles. */
  readonly dataType?: string;
  /** @internal True for an RSocket client that sends ScaleCube's headers in place of composite metadata. */
  readonly isScalecube?: boolean;
  /**
   * @internal Throws `unauthorized` unless the peer's login may call the service. A token may allow less than its
   * account.
   */
  readonly requireCall?: (service: string) => void;
}

/** Who a peer is, for handlers and limits. The name of a client's link differs, because it is unique. */
export function loginOf({ account, clientName, name }: LinkPeer): string {
  return account ?? clientName ?? name;
}

/**
 * Why a link went down.
 * - `left`: the peer shut down gracefully.
 * - `replaced`: a newer connection, or a restarted peer, took its place.
 * - `closed`: one side closed it.
 * - `reset`: the network or the peer's operating system reset it.
 * - `silent`: no data arrived for too long.
 * - `protocol`: one side violated the protocol.
 * - `stopped`: this node stopped.
 */
export type LinkEndReason = 'left' | 'replaced' | 'closed' | 'reset' | 'silent' | 'protocol' | 'stopped';

/** A change of one link. */
export type LinkEvent<View = PayloadView> =
  | { readonly kind: 'up'; readonly link: Link<View> }
  | { readonly kind: 'down'; readonly link: Link<View>; readonly reason: LinkEndReason };

/** One connection to one peer. After it went down it stays down: a reconnect makes a new `Link`. */
export interface Link<View = PayloadView> {
  /** Unique in this process, and larger for later links. */
  readonly id: number;
  readonly peer: LinkPeer;
  readonly up: boolean;
  /** Bytes that the operating system has not taken yet. Above a limit, `credit` of every stream is 0. */
  readonly bufferedBytes: number;
  /**
   * Maximum combined size of the metadata and data of one request or item. More MUST NOT be sent, because every peer
   * rejects it.
   */
  readonly payloadMaxBytes: number;
  /** @internal Whether its connection uses TLS. */
  readonly isEncrypted?: boolean;
  /** @internal Absent if the link has no socket. */
  readonly reads?: SocketReads;
  /**
   * Opens a stream. Returns `'down'` or `'full'` (the limit of streams) when nothing was sent; then the peer has
   * certainly not run it. The caller MUST NOT change payload bytes after this call, nor after `next`: long payloads are
   * sent without a copy.
   */
  open(request: StreamRequest, sink: StreamSink<View>): Stream<View> | 'down' | 'full';
  /** Ends the link, for example after the peer has violated the protocol. */
  close(reason: LinkEndReason): void;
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
  /** Initial number of items that the peer may send; at least 1 where items are expected. */
  readonly credit: number;
}

/** The local side of one stream. After the stream has ended, every method does nothing. */
export interface Stream<View = PayloadView> {
  readonly link: Link<View>;
  /** Items that may be sent now: as many as the peer requested, or 0 while too many bytes wait on the link. */
  readonly credit: number;
  /** Optional. True if `open` has copied the request, so that the link keeps no reference to its bytes. */
  readonly isRequestCopied?: boolean;
  /** Sends one item; only with `credit` above 0 (a `response` has credit 1). */
  next(metadata: Uint8Array, data: Uint8Array): void;
  /**
   * Optional. Like `next` without metadata, but keeps no reference to `data`, so that the caller can reuse its buffer.
   */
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
  /** Cancels the peer's items. The sink is not called again. */
  cancel(): void;
}

/**
 * Receives the events of a stream. The methods MUST NOT throw. `onComplete`, `onFail` and `onCancel` are called at most
 * once.
 */
export interface StreamSink<View = PayloadView> {
  /** One item arrived. The view and its bytes are valid only during the call. */
  onNext(payload: View): void;
  /** The peer sends no more items. */
  onComplete(): void;
  /** The stream failed; both directions ended. */
  onFail(failure: StreamFault): void;
  /** `stream.credit` rose from 0. */
  onCredit(): void;
  /** The peer wants no more items from this side. On a channel it may still send its own. */
  onCancel(): void;
}

/**
 * Why a stream failed. `remote`: the peer sent an error. `link`: the link ended; `written: false` proves that the peer
 * never saw the request.
 */
export type StreamFault =
  | { readonly kind: 'remote'; readonly code: number; readonly data: Uint8Array }
  | { readonly kind: 'link'; readonly reason: LinkEndReason; readonly written: boolean };

/** A stream that a peer opened, as its acceptor sees it. */
export interface IncomingStream<View = PayloadView> {
  readonly interaction: Interaction;
  readonly stream: Stream<View>;
  /**
   * The format of the request's metadata. `scalebus`: that of the stream's kind. `composite`: RSocket composite
   * metadata.
   */
  readonly metadataForm: 'scalebus' | 'composite';
  /** The request's metadata and data, valid only during the call. */
  readonly payload: View;
  /** Initial number of items that may be sent: the requester's first request-n. */
  readonly credit: number;
}

/**
 * Accepts a stream and returns the sink that listens to it. It MUST NOT throw. To refuse, call `stream.fail` and return
 * any sink.
 */
export type StreamAcceptor<View = PayloadView> = (incoming: IncomingStream<View>) => StreamSink<View>;

/** RSocket 1.0 stream error codes (Error Codes), as `Stream.fail` and `StreamFault` carry them. */
export const streamErrorCodes = {
  /** The handler ran and failed. */
  applicationError: 0x201,
  /** The request was rejected before it ran, so it is safe to retry elsewhere. */
  rejected: 0x202,
  /** Cancelled by the responder; it may have run. */
  canceled: 0x203,
  /** Malformed for this responder; it did not run. */
  invalid: 0x204,
} as const;
