import { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { after, type CancelTimer, type Clock } from '../../base/clock.ts';
import type {
  ConnectionEnd,
  ConnectionHandlers,
  InnerConnection,
  PeerCertificate,
  ReleasedSocket,
} from './connections.ts';
import type { AwakeLoop } from './awake-loop.ts';
import { ByteQueue } from './byte-queue.ts';
import type { ReadTimeSlice } from './read-time-slice.ts';
import { sharesProcessor } from './shares-processor.ts';
import { findSystemCode } from './transport-errors.ts';
import { SlowReader, type UnreadBytes } from './unread-bytes.ts';
import { writeDirectly } from './write-directly.ts';

export interface SocketConnectionDeps {
  readonly socket: Duplex;
  readonly clock: Clock;
  /** How long an ended connection waits for the other side to close before it is destroyed. */
  readonly lingerMs: number;
  /** The time that may be spent reading in one event loop turn, shared with the other connections of the same kind. */
  readonly readTimeSlice: ReadTimeSlice;
  /** Number of undelivered bytes at which reading from the socket stops. */
  readonly heldBytesMax: number;
  /** Busy-polls for responses after a write. If undefined, the event loop may sleep. */
  readonly awake: AwakeLoop | undefined;
  readonly remote: string;
  readonly certificate: PeerCertificate | undefined;
  /** A write up to this length first tries to bypass the socket's stream. MUST NOT be set with TLS. */
  readonly directWriteBytesMax?: number;
  readonly countBytes?: () => number;
  /**
   * Limits the total size of the send buffers of all clients, which fill up when clients do not read. Set only for
   * client connections.
   */
  readonly sendBufferLimit?: UnreadBytes | undefined;
  /** Closes the socket with a reset, if this kind of socket has one. */
  readonly reset: () => void;
}

/**
 * Implements `Connection` over a Node.js socket: TCP, TLS or a Unix socket. Its creator passes the bytes that the
 * socket reads to `onSocketBytes`.
 *
 * Before `listen` and after `pause`, it buffers up to `heldBytesMax`, so that it still notices a FIN or reset that
 * follows the bytes. Then it stops reading, which applies backpressure. It also stops reading when the shared
 * `ReadTimeSlice` is used up, and continues in a later turn.
 *
 * States: `open` -> `ending` (`end` was called or the peer has ended; the rest is sent) -> `closed` -> `reported`
 * (`onClosed` was called). `destroy` goes from `open` or `ending` to `destroyed`, and the socket then reports `closed`.
 *
 * Bytes are delivered in order. `onClosed` is called once, and after a graceful close only when all bytes have been
 * delivered.
 */
export class SocketConnection implements InnerConnection {
  readonly remote: string;
  readonly certificate: PeerCertificate | undefined;
  readonly countBytes: (() => number) | undefined;
  wasClosedByPeer = false;
  readonly #socket: Duplex;
  readonly #clock: Clock;
  readonly #lingerMs: number;
  #readTimeSlice: ReadTimeSlice;
  readonly #heldBytesMax: number;
  readonly #awake: AwakeLoop | undefined;
  readonly #reset: () => void;
  readonly #directWriteBytesMax: number;
  /** Received bytes that have not been delivered yet. */
  readonly #received = new ByteQueue();
  readonly #sendBufferLimit: UnreadBytes | undefined;
  /**
   * Reports this connection's unsent bytes to `#sendBufferLimit`, which destroys the connections with the most when the
   * total is too large. Created on first use.
   */
  #sendBufferAccount: SlowReader | undefined;
  /**
   * The part of the unsent bytes that belongs to packets which other connections may have queued too (see
   * `#writeRest`). `#sendBufferAccount` counts those separately.
   */
  #sharedBytes = 0;
  #handlers: ConnectionHandlers | undefined;
  #state: 'open' | 'ending' | 'destroyed' | 'closed' | 'reported' = 'open';
  /** How the connection ended. Valid from the state `closed` on. */
  #closeReason: ConnectionEnd = 'ended';
  #failure: unknown;
  #cancelLinger: CancelTimer | undefined;
  /** True while the system has not accepted all written bytes. `onDrain` is called once it has. */
  #isDrainPending = false;
  #isPaused = false;
  /** Set by `readLater`: stop reading for a millisecond after the current delivery. */
  #shouldDelayNextRead = false;
  /** True if `onSocketBytes` has stopped the socket, which `#deliver` must resume. */
  #isReadingStopped = false;
  #isDeliveryScheduled = false;

  constructor(deps: SocketConnectionDeps) {
    this.remote = deps.remote;
    this.certificate = deps.certificate;
    this.countBytes = deps.countBytes;
    this.#socket = deps.socket;
    this.#clock = deps.clock;
    this.#lingerMs = deps.lingerMs;
    this.#readTimeSlice = deps.readTimeSlice;
    this.#heldBytesMax = deps.heldBytesMax;
    this.#awake = deps.awake;
    this.#reset = deps.reset;
    this.#sendBufferLimit = deps.sendBufferLimit;
    this.#directWriteBytesMax = deps.directWriteBytesMax ?? 0;
    deps.socket.on('error', (cause) => {
      this.#failure ??= cause;
    });
    deps.socket.on('end', () => this.#onEnd());
    deps.socket.on('close', () => this.#onClose());
  }

  get bufferedBytes(): number {
    // Fast path, because this is read for every frame: if no drain is pending, the system has accepted every byte.
    return this.#isDrainPending && this.#state !== 'closed' && this.#state !== 'reported'
      ? this.#socket.writableLength
      : 0;
  }

  get sharesProcessor(): boolean {
    return this.#socket instanceof Socket && sharesProcessor(this.#socket);
  }

  write(bytes: Uint8Array): void {
    if (this.#state !== 'open' || bytes.length === 0) return;
    const writtenBytes = bytes.length <= this.#directWriteBytesMax ? writeDirectly(this.#socket, bytes) : 0;
    if (writtenBytes < bytes.length) this.#writeRest(bytes, writtenBytes);
    this.#awake?.onSent();
  }

  /**
   * Writes through the socket's stream what the direct write has left over.
   *
   * A broker passes the same array to all subscribers of a large packet, so its memory must count only once toward the
   * limit of all send buffers. Such a packet is reported as *shared*. That applies only to sockets that allow direct
   * writes of this size, because those have no TLS, which would copy the bytes for each connection.
   */
  #writeRest(bytes: Uint8Array, writtenBytes: number): void {
    const rest = writtenBytes === 0 ? bytes : bytes.subarray(writtenBytes);
    const isShared = bytes.length > sharedBytesMin && bytes.length <= this.#directWriteBytesMax;
    const account = isShared ? this.#getSendBufferAccount() : undefined;
    if (account === undefined) this.#socket.write(rest, this.#onWritten);
    else this.#writeShared(account, bytes, rest);
    if (this.#socket.writableLength === 0) return;
    this.#isDrainPending = true;
    this.#reportUnsentBytes();
  }

  #writeShared(account: SlowReader, bytes: Uint8Array, rest: Uint8Array): void {
    this.#sharedBytes += rest.length;
    this.#socket.write(rest, (failure) => {
      this.#sharedBytes -= rest.length;
      account.release(bytes);
      this.#onWritten(failure);
    });
    account.hold(bytes);
  }

  #getSendBufferAccount(): SlowReader | undefined {
    if (this.#sendBufferLimit !== undefined) {
      this.#sendBufferAccount ??= new SlowReader(this.#sendBufferLimit, this.destroy.bind(this));
    }
    return this.#sendBufferAccount;
  }

  #reportUnsentBytes(): void {
    this.#getSendBufferAccount()?.count(Math.max(0, this.#socket.writableLength - this.#sharedBytes));
  }

  listen(handlers: ConnectionHandlers): void {
    this.#handlers = handlers;
    this.#scheduleDelivery();
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    if (!this.#isPaused) return;
    this.#isPaused = false;
    this.#scheduleDelivery();
  }

  readLater(): void {
    this.#shouldDelayNextRead = true;
  }

  reserveReadTime(): void {
    this.#readTimeSlice = this.#readTimeSlice.reserved;
  }

  releaseSocket(): ReleasedSocket {
    this.#state = 'reported';
    this.#handlers = undefined;
    this.#received.clear();
    return { socket: this.#socket, reset: this.#reset };
  }

  /** Reads the socket through its `data` events. */
  readByEvents(): this {
    this.#socket.on('data', (chunk: Buffer) => {
      if (!this.onSocketBytes(new Uint8Array(chunk.buffer, chunk.byteOffset, chunk.length))) this.#socket.pause();
    });
    return this;
  }

  end(): void {
    if (this.#state !== 'open') return;
    this.#state = 'ending';
    this.#endSocket();
  }

  /**
   * Handles the peer's FIN, after which writes would fail. Ending this side is deferred to the read time slice, because
   * Node.js would do it immediately, even for thousands of sockets in one turn.
   */
  #onEnd(): void {
    if (this.#state !== 'open') return;
    this.#state = 'ending';
    this.wasClosedByPeer = isConnected(this.#socket);
    // Keep Node.js from ending this side by itself.
    this.#socket.allowHalfOpen = true;
    this.#readTimeSlice.runSoon(() => this.#endSocket());
  }

  #endSocket(): void {
    if (this.#state !== 'ending') return;
    this.#socket.end();
    const until = after(this.#clock.now(), this.#lingerMs);
    this.#cancelLinger = this.#clock.setTimer(until, () => this.destroy());
  }

  destroy(): void {
    if (this.#isDestroyedOrClosed()) return;
    const isEnding = this.#state === 'ending';
    this.#state = 'destroyed';
    this.#sendBufferAccount?.end();
    this.#received.clear();
    // A socket that is shutting down cannot be reset any more.
    if (isEnding) this.#socket.destroy();
    else this.#reset();
  }

  /**
   * Receives bytes that the socket has read, which are valid only during the call. Returning false stops reading until
   * the socket is resumed.
   */
  onSocketBytes(bytes: Uint8Array): boolean {
    if (this.#isDestroyedOrClosed()) return true;
    this.#awake?.onReceived();
    if (this.#handlers !== undefined && !this.#isPaused && this.#received.length === 0) {
      const canDeliver = this.#readTimeSlice.mayRead();
      if (canDeliver) this.#handlers.onBytes(bytes);
      else this.#received.push(bytes.slice());
      // The handler has released the socket, whose new owner must be able to read it.
      if (this.#state === 'reported') return true;
      // There is time left, so keep reading. If the handler has called `readLater`, `#delayReading` returns false
      // instead, and resumes after a millisecond.
      if (canDeliver && this.#readTimeSlice.mayReadMore()) return !this.#shouldDelayNextRead || this.#delayReading();
      // The time slice is used up, so this connection queues for a later turn.
      this.#isReadingStopped = true;
      this.#scheduleDelivery();
      return false;
    }
    this.#received.push(bytes.slice());
    this.#isReadingStopped = this.#received.length >= this.#heldBytesMax;
    return !this.#isReadingStopped;
  }

  #delayReading(): false {
    this.#shouldDelayNextRead = false;
    this.#isReadingStopped = true;
    this.#clock.setTimer(after(this.#clock.now(), 1), () => this.#scheduleDelivery());
    return false;
  }

  #isDestroyedOrClosed(): boolean {
    return this.#state !== 'open' && this.#state !== 'ending';
  }

  #scheduleDelivery(): void {
    if (this.#isDeliveryScheduled) return;
    this.#isDeliveryScheduled = true;
    this.#readTimeSlice.readLater(this.#deliver);
  }

  /** Delivers the buffered bytes, resumes reading, and reports a close that followed the bytes. */
  readonly #deliver = (): void => {
    this.#isDeliveryScheduled = false;
    if (this.#handlers === undefined) return;
    if (!this.#isPaused && this.#received.length > 0) {
      const bytes = new Uint8Array(this.#received.length);
      this.#received.takeInto(bytes, bytes.length);
      this.#handlers.onBytes(bytes);
    }
    if (this.#isReadingStopped && this.#received.length < this.#heldBytesMax && !this.#isDestroyedOrClosed()) {
      this.#isReadingStopped = false;
      this.#socket.resume();
    }
    this.#reportClosed();
  };

  readonly #onWritten = (failure?: Error | null): void => {
    if (!this.#isDrainPending || this.#isDestroyedOrClosed() || (failure !== undefined && failure !== null)) return;
    this.#reportUnsentBytes();
    if (this.#socket.writableLength > 0) return;
    this.#isDrainPending = false;
    this.#handlers?.onDrain();
  };

  #onClose(): void {
    this.#cancelLinger?.();
    this.#sendBufferAccount?.end();
    this.#closeReason = this.#state === 'destroyed' ? 'destroyed' : errorToCloseReason(this.#failure);
    this.#state = 'closed';
    if (this.#closeReason !== 'ended') this.#received.clear();
    this.#readTimeSlice.runSoon(() => this.#reportClosed());
  }

  /** Calls `onClosed`. A graceful close is reported after the buffered bytes; after a failure, they are discarded. */
  #reportClosed(): void {
    if (this.#state !== 'closed' || this.#handlers === undefined || this.#received.length > 0) return;
    this.#state = 'reported';
    this.#handlers.onClosed(this.#closeReason);
  }
}

/**
 * Size above which a write may be a packet that is shared between connections. Shorter ones are per-connection copies.
 */
const sharedBytesMin = 16_384;

const resetCodes: ReadonlySet<string> = new Set(['ECONNRESET', 'EPIPE', 'ECONNABORTED']);

/**
 * Distinguishes a FIN from a reset, because libuv can report a reset that follows unread bytes as a normal end.
 * `getpeername` fails after a reset, but not after a FIN. `remoteAddress` is no use, because Node.js caches it.
 */
function isConnected(socket: Duplex & { readonly _handle?: { getpeername?(out: object): unknown } | null }): boolean {
  const { _handle: handle } = socket;
  return handle?.getpeername?.({}) === 0;
}

function errorToCloseReason(failure: unknown): ConnectionEnd {
  if (failure === undefined) return 'ended';
  return resetCodes.has(findSystemCode(failure) ?? '') ? 'reset' : 'failed';
}
