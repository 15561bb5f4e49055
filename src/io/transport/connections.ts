import type { Duplex } from 'node:stream';
import type { Address } from '../../base/address.ts';

/**
 * Opens ordered byte connections: TCP, TLS, Unix sockets (a host that begins with `/` is a path), or a network in
 * memory.
 */
export interface Connections {
  /**
   * Listens on an address; port 0 chooses a free one. Rejects with `address-in-use` or `unavailable` and leaves nothing
   * open.
   */
  listen(local: Address, accept: (connection: Connection) => void): Promise<ConnectionServer>;
  /**
   * Connects to an address. Rejects with `unavailable` when that fails or takes longer than `timeoutMs`; `details` is a
   * `DialFailure`, and nothing stays open.
   */
  dial(to: Address, options: DialOptions): Promise<Connection>;
  /**
   * The two steps of `dial`, if it uses TLS. A relay performs the first step on behalf of a node that performs the
   * second.
   */
  readonly tls?: TlsSteps | undefined;
  /** @internal Undefined if the connections already use TLS, or never leave the process. */
  readonly encrypt?: EncryptConnection | undefined;
}

/**
 * Continues an open connection with TLS under a pre-shared key. The result replaces `plain`, which MUST NOT be used any
 * more. It closes as `failed` or `reset` unless the other side has the same key.
 *
 * @internal
 */
export type EncryptConnection = (plain: InnerConnection, psk: Uint8Array, isClient: boolean) => InnerConnection;

/** The steps of a dial with TLS. */
export interface TlsSteps {
  /** Connects without TLS. */
  readonly below: Pick<Connections, 'dial'>;
  /**
   * Runs the TLS handshake on a connection to this address. On failure, closes the connection and rejects like `dial`.
   */
  secure(connection: Connection, to: Address, options: DialOptions): Promise<Connection>;
}

/** Options of one dial. */
export interface DialOptions {
  /** Longest wait for the connection, in milliseconds. */
  readonly timeoutMs: number;
}

/**
 * Why a dial failed. `refused`: the host is reachable, but nothing listens on the port. `silent`: no response in time.
 * `failed`: anything else.
 */
export type DialFailure = 'refused' | 'silent' | 'failed';

/** Listens on one address. */
export interface ConnectionServer {
  readonly local: Address;
  /** Stops accepting connections; those that were accepted stay open. Idempotent. */
  close(): Promise<void>;
}

/** One ordered stream of bytes in both directions. */
export interface Connection {
  /** Address of the other side, for logs and limits. It proves no identity. */
  readonly remote: string;
  /** The certificate that the other side presented; `undefined` without TLS. */
  readonly certificate: PeerCertificate | undefined;
  /** Bytes accepted by `write` and not yet taken by the operating system. */
  readonly bufferedBytes: number;
  /**
   * Sends bytes in order. The caller MUST NOT change them until `bufferedBytes` is 0 again. Does nothing after the
   * connection ended.
   */
  write(bytes: Uint8Array): void;
  /** Sets the handlers. Call it once. Bytes that arrived earlier are buffered and delivered afterwards. */
  listen(handlers: ConnectionHandlers): void;
  /** Stops delivering bytes, which applies backpressure to the sender. A close is still reported. */
  pause(): void;
  /** Resumes delivering bytes. */
  resume(): void;
  /**
   * Optional. Call it inside `onBytes` to delay the next read by a millisecond, so that many small packets arrive
   * together.
   */
  readLater?(): void;
  /**
   * Optional. Gives this connection priority, so that its reads do not queue behind those of ordinary connections,
   * however busy they are. Call it at most once.
   */
  reserveReadTime?(): void;
  /** Optional. Returns the total number of bytes received, including those that TLS or WebSocket still buffers. */
  readonly countBytes?: (() => number) | undefined;
  /** Sends what is buffered, then closes both directions within a limited time. */
  end(): void;
  /** Closes immediately. Buffered bytes are lost. */
  destroy(): void;
}

/**
 * Internal additions to the public `Connection`. They are optional, so that a program's `Connection` is assignable too.
 */
export interface InnerConnection extends Connection {
  /** True if the peer closed first, with a TCP FIN and not a reset. */
  readonly wasClosedByPeer?: boolean;
  /** True if the peer has opened a WebSocket on a port that also serves plain TCP. */
  readonly isWebSocket?: boolean;
  /** True if the peer is on this machine and this process has a single processor. Reading it takes system calls. */
  readonly sharesProcessor?: boolean;
  /** Lifts the connection's own limits for an unauthenticated peer. */
  onAuthenticated?(): void;
  /** @internal Hands the socket to a new owner, and discards what it has received. The connection reports nothing more. */
  releaseSocket?(): ReleasedSocket | undefined;
}

/** @internal */
export interface ReleasedSocket {
  readonly socket: Duplex;
  /** Closes the socket with a reset, if this kind of socket has one. */
  readonly reset: () => void;
}

/** The certificate of the other side of a TLS connection. */
export interface PeerCertificate {
  /** True when the chain was verified against the configured CAs. */
  readonly authorized: boolean;
  /** Common name and alternative names. */
  readonly names: readonly string[];
}

/** Receives what happens on a connection. The methods MUST NOT throw. */
export interface ConnectionHandlers {
  /** Receives bytes, in order. They are valid only during the call, so copy them to retain them. */
  onBytes(bytes: Uint8Array): void;
  /** `bufferedBytes` went back to 0. */
  onDrain(): void;
  /** The connection is closed. Called exactly once, and last. */
  onClosed(reason: ConnectionEnd): void;
}

/**
 * How a connection ended. `ended`: both sides closed it gracefully. `reset`: the other side reset it. `failed`: the
 * network or the system reported an error. `destroyed`: this side called `destroy`.
 */
export type ConnectionEnd = 'ended' | 'reset' | 'failed' | 'destroyed';
