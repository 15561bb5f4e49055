import { after, type CancelTimer, type Clock, toMonotonicMs } from '../../base/clock.ts';
import { retryDelayMs } from '../../base/time/backoff.ts';
import type { Connection, ConnectionEnd, ConnectionHandlers, PeerCertificate } from './connections.ts';
import { ByteQueue } from './byte-queue.ts';
import type { NetworkConditions } from './network-conditions.ts';

/** State that all connections of one in-memory network share. */
export interface Fabric {
  readonly clock: Clock;
  readonly conditions: NetworkConditions | undefined;
  /** Time that a connection waits for the peer after `end`, before it is destroyed. */
  readonly lingerMs: number;
  /**
   * The buffer in which all bytes are delivered. Code that retains a reference sees them change, as with the buffer of
   * a real socket.
   */
  readonly receiveBuffer: Uint8Array;
}

/** The hosts at both ends of a connection. */
export interface ConnectionEndpoints {
  readonly host: string;
  readonly peerHost: string;
  readonly remote: string;
  /** Called once, when this side closes. */
  readonly forget: (connection: MemoryConnection) => void;
}

/** Maximum bytes in flight between the two sides, modelling the socket buffers of both operating systems. */
export const windowBytes: number = 256 * 1024;

/** Initial retransmission timeout. It doubles, as in TCP (RFC 6298), up to `retryMaxMs`. */
const retryMinMs = 200;
const retryMaxMs = 120_000;
/** Retransmissions after which the connection fails, as on Linux (tcp_retries2): about a quarter of an hour. */
const retriesMax = 15;

/**
 * One side of an in-memory connection, which models TCP for `MemoryNetwork`.
 *
 * `write` queues a reference to the bytes. A flush at the end of the turn sends up to `windowBytes`, as an operating
 * system would; the rest stays queued and counts as `bufferedBytes`. With network conditions, bytes are copied and
 * travel in chunks, always in order. Without them, they are delivered directly if the peer is ready.
 *
 * Each direction has its own state:
 * - Writing: `open` -> `ending` (`end` was called, bytes are still queued) -> `ended` (the FIN was sent).
 * - Reading: `open` -> `ended` (the peer's FIN has arrived, and all bytes before it were delivered).
 *
 * The connection closes when both directions have ended, after a reset, when retransmissions run out, or on `destroy`.
 * `onClosed` is called once, and never after `crash`.
 */
export class MemoryConnection implements Connection {
  readonly remote: string;
  readonly certificate: PeerCertificate | undefined = undefined;
  readonly #fabric: Fabric;
  readonly #endpoints: ConnectionEndpoints;
  readonly #outgoing = new ByteQueue();
  /** Bytes that have arrived, but have not been delivered to the handlers. */
  readonly #arrived = new ByteQueue();
  #peer: MemoryConnection | undefined;
  #handlers: ConnectionHandlers | undefined;
  #writing: 'open' | 'ending' | 'ended' = 'open';
  #reading: 'open' | 'ended' = 'open';
  #closeReason: ConnectionEnd | undefined;
  #inFlightBytes = 0;
  #endArrived = false;
  #paused = false;
  /** True once `onClosed` has been called, or must never be called. */
  #isCloseReported = false;
  #isFlushScheduled = false;
  #isDeliveryScheduled = false;
  /** True from a `write` until the following `onDrain`. */
  #isDrainPending = false;
  /** Arrival time of the last thing that was sent. Nothing sent later arrives before it. */
  #arrivesAt = 0;
  #retries = 0;
  #cancelRetry: CancelTimer | undefined;
  #cancelLinger: CancelTimer | undefined;

  constructor(fabric: Fabric, ends: ConnectionEndpoints) {
    this.#fabric = fabric;
    this.#endpoints = ends;
    this.remote = ends.remote;
  }

  /** Connects two sides. Bytes that a side without a peer writes are lost. */
  static join(left: MemoryConnection, right: MemoryConnection): void {
    left.#peer = right;
    right.#peer = left;
  }

  get bufferedBytes(): number {
    return this.#outgoing.length;
  }

  /** Bytes that were sent, but not yet delivered to the peer's handlers. */
  get inFlightBytes(): number {
    return this.#inFlightBytes;
  }

  write(bytes: Uint8Array): void {
    if (this.#closeReason !== undefined || this.#writing !== 'open' || bytes.length === 0) return;
    this.#outgoing.push(bytes);
    this.#isDrainPending = true;
    this.#scheduleFlush();
  }

  listen(handlers: ConnectionHandlers): void {
    this.#handlers = handlers;
    this.#scheduleDelivery();
  }

  pause(): void {
    this.#paused = true;
  }

  resume(): void {
    if (!this.#paused) return;
    this.#paused = false;
    this.#scheduleDelivery();
  }

  end(): void {
    if (this.#closeReason !== undefined || this.#writing !== 'open') return;
    this.#writing = 'ending';
    this.#scheduleFlush();
    const { clock, lingerMs } = this.#fabric;
    this.#cancelLinger = clock.setTimer(after(clock.now(), lingerMs), () => {
      this.#runOnHost(this.#endpoints.host, () => this.destroy());
    });
  }

  destroy(): void {
    if (this.#closeReason !== undefined) return;
    this.#sendReset();
    this.#close('destroyed');
  }

  /**
   * Simulates a crash of this side's process: its handlers are never called again. With `reset`, its operating system
   * resets the connection.
   */
  crash(how: 'reset' | 'silent'): void {
    if (how === 'reset' && this.#closeReason === undefined) this.#sendReset();
    this.#isCloseReported = true;
    this.#handlers = undefined;
    if (this.#closeReason === undefined) this.#close('destroyed');
  }

  #scheduleFlush(): void {
    if (this.#isFlushScheduled || this.#cancelRetry !== undefined) return;
    this.#isFlushScheduled = true;
    this.#fabric.clock.afterTurn(this.#flush);
  }

  readonly #flush = (): void => {
    this.#isFlushScheduled = false;
    while (this.#closeReason === undefined && this.#canSend()) {
      if (!this.#sendChunk()) return;
    }
    if (this.#closeReason !== undefined || this.#outgoing.length > 0) return;
    if (this.#isDrainPending) this.#defer(this.#notifyDrain);
    if (this.#writing === 'ending') this.#sendEnd();
  };

  #canSend(): boolean {
    return this.#outgoing.length > 0 && this.#inFlightBytes < windowBytes;
  }

  /** Sends one chunk from the queue. Returns false if the network currently lets nothing through. */
  #sendChunk(): boolean {
    const { conditions, receiveBuffer } = this.#fabric;
    const capacity = Math.min(windowBytes - this.#inFlightBytes, receiveBuffer.length);
    let count = Math.min(this.#outgoing.length, capacity);
    const peer = this.#peer;
    if (conditions === undefined && peer?.isReady() === true) {
      this.#outgoing.takeInto(receiveBuffer, count);
      peer.#deliverDirectly(receiveBuffer.subarray(0, count));
      return true;
    }
    let delayMs: number | undefined = 0;
    if (conditions !== undefined) {
      const { host, peerHost } = this.#endpoints;
      delayMs = conditions.streamDelayMs(host, peerHost);
      if (delayMs === undefined) return this.#retryLater();
      const chunkBytes = conditions.chunkBytes(host, peerHost, count);
      count = Math.max(1, Math.min(count, chunkBytes));
    }
    this.#retries = 0;
    const chunk = new Uint8Array(count);
    this.#outgoing.takeInto(chunk, count);
    this.#inFlightBytes += count;
    if (peer !== undefined) this.#runAtPeer(delayMs, () => peer.#receiveBytes(chunk));
    return true;
  }

  /** Whether bytes can be delivered to this side synchronously without overtaking earlier ones. */
  isReady(): boolean {
    return (
      this.#handlers !== undefined &&
      this.#closeReason === undefined &&
      !this.#paused &&
      this.#arrived.length === 0 &&
      this.#peer?.inFlightBytes === 0
    );
  }

  #deliverDirectly(bytes: Uint8Array): void {
    this.#handlers?.onBytes(bytes);
  }

  #retryLater(): false {
    this.#retries += 1;
    const { clock } = this.#fabric;
    const waitMs = retryDelayMs({ backoffMs: retryMinMs, backoffMaxMs: retryMaxMs }, this.#retries - 1);
    this.#cancelRetry = clock.setTimer(after(clock.now(), waitMs), () => {
      this.#cancelRetry = undefined;
      if (this.#retries > retriesMax) this.#close('failed');
      else this.#flush();
    });
    return false;
  }

  #sendEnd(): void {
    const { conditions } = this.#fabric;
    const { host, peerHost } = this.#endpoints;
    const delayMs = conditions === undefined ? 0 : conditions.streamDelayMs(host, peerHost);
    if (delayMs === undefined) {
      this.#retryLater();
      return;
    }
    this.#writing = 'ended';
    const peer = this.#peer;
    if (peer !== undefined) this.#runAtPeer(delayMs, () => peer.#receiveEnd());
    if (this.#reading === 'ended') this.#close('ended');
  }

  #sendReset(): void {
    const { conditions } = this.#fabric;
    const { host, peerHost } = this.#endpoints;
    const delayMs = conditions === undefined ? 0 : conditions.streamDelayMs(host, peerHost);
    const peer = this.#peer;
    // A reset is not retransmitted. If it is lost, the peer's next bytes trigger another one.
    if (delayMs === undefined || peer === undefined) return;
    this.#runAtPeer(delayMs, () => peer.#close('reset'));
  }

  #receiveBytes(chunk: Uint8Array): void {
    if (this.#closeReason !== undefined) {
      this.#sendReset();
      return;
    }
    this.#arrived.push(chunk);
    this.#deliverArrived();
  }

  #receiveEnd(): void {
    if (this.#closeReason !== undefined) return;
    this.#endArrived = true;
    this.#deliverArrived();
  }

  #scheduleDelivery(): void {
    if (this.#isDeliveryScheduled) return;
    this.#isDeliveryScheduled = true;
    this.#defer(this.#deliverArrived);
  }

  /**
   * Delivers the received bytes and then the end. Bytes are held while there are no handlers or the connection is
   * paused.
   */
  readonly #deliverArrived = (): void => {
    this.#isDeliveryScheduled = false;
    if (this.#handlers === undefined) return;
    const { receiveBuffer } = this.#fabric;
    while (this.#closeReason === undefined && !this.#paused && this.#arrived.length > 0) {
      const count = Math.min(this.#arrived.length, receiveBuffer.length);
      this.#arrived.takeInto(receiveBuffer, count);
      this.#peer?.confirm(count);
      this.#handlers.onBytes(receiveBuffer.subarray(0, count));
    }
    if (this.#closeReason !== undefined) this.#notifyClosed();
    else if (this.#endArrived && this.#arrived.length === 0) this.#handlePeerEnd();
  };

  /** Called by the peer when it has consumed `count` bytes, which opens the window. */
  confirm(count: number): void {
    this.#inFlightBytes -= count;
    if (this.#outgoing.length > 0) this.#scheduleFlush();
  }

  #handlePeerEnd(): void {
    if (this.#reading === 'ended') return;
    this.#reading = 'ended';
    if (this.#writing === 'ended') this.#close('ended');
    else this.end();
  }

  #close(reason: ConnectionEnd): void {
    if (this.#closeReason !== undefined) return;
    this.#closeReason = reason;
    this.#outgoing.clear();
    this.#arrived.clear();
    this.#cancelRetry?.();
    this.#cancelLinger?.();
    this.#endpoints.forget(this);
    this.#defer(() => this.#notifyClosed());
  }

  readonly #notifyDrain = (): void => {
    if (this.#closeReason !== undefined || this.#outgoing.length > 0 || !this.#isDrainPending) return;
    this.#isDrainPending = false;
    this.#handlers?.onDrain();
  };

  #notifyClosed(): void {
    if (this.#isCloseReported || this.#handlers === undefined || this.#closeReason === undefined) return;
    this.#isCloseReported = true;
    this.#handlers.onClosed(this.#closeReason);
  }

  /** Calls `run` after this turn, once this side's host is able to process it. */
  #defer(run: () => void): void {
    this.#fabric.clock.afterTurn(() => this.#runOnHost(this.#endpoints.host, run));
  }

  /** Calls `run` when the host can process it. The simulated conditions may have paused the host. */
  #runOnHost(host: string, run: () => void): void {
    const { conditions } = this.#fabric;
    if (conditions === undefined) run();
    else conditions.arrive(host, 'stream', run);
  }

  /** Runs `run` at the other side after a delay, and never before anything that was sent earlier. */
  #runAtPeer(delayMs: number, run: () => void): void {
    const { clock, conditions } = this.#fabric;
    if (conditions === undefined) {
      clock.afterTurn(run);
      return;
    }
    // Use an absolute time. Adding a difference again could round, and let a later chunk arrive first.
    const at = toMonotonicMs(Math.max(this.#arrivesAt, clock.now() + delayMs));
    this.#arrivesAt = at;
    clock.setTimer(at, () => this.#runOnHost(this.#endpoints.peerHost, run));
  }
}
