import type { Duplex } from 'node:stream';
import type { Clock } from '../../base/clock.ts';
import { type Sliced, SliceQueue } from '../../base/time/slices.ts';
import { TurnBudget } from '../../base/time/turn-budget.ts';

/**
 * The internal libuv handle of a socket. `reading` is true while the socket wants bytes; this file never changes it.
 */
interface ReadHandle {
  readonly reading?: boolean;
  readStart?(): number;
  readStop?(): number;
}

type Stream = Duplex & { readonly _handle?: ReadHandle | null };

/**
 * Number of deferred reads in one turn at which reading is stopped. Reading a request that must then wait takes about
 * 20 µs, and stopping a connection takes a tenth of that.
 */
export const waitingReadsPerTurn = 256;
const startsPerTurn = waitingReadsPerTurn / 2;

/**
 * Stops reading on all connections of an HTTP server when very many send at the same time, and restarts a limited
 * number in each event loop turn. Otherwise Node.js would read all of them in one turn, even the paused ones, and delay
 * everything else. `throttleRequests` uses it.
 */
export class ReadThrottle {
  readonly #waitingReads: TurnBudget;
  readonly #restartQueue: SliceQueue;
  readonly #readingStreams = new Set<Stream>();
  /** Stopped connections, in the order in which they are restarted. */
  readonly #stoppedStreams = new Set<Stream>();

  constructor(clock: Clock) {
    this.#waitingReads = new TurnBudget(clock, waitingReadsPerTurn);
    this.#restartQueue = new SliceQueue(clock);
  }

  /** Registers a connection. `delete` MUST be called for it later. */
  add(stream: Stream): void {
    this.#readingStreams.add(stream);
  }

  /** Unregisters a connection that was closed or handed to another owner. */
  delete(stream: Stream): void {
    if (this.#stoppedStreams.delete(stream)) start(stream);
    this.#readingStreams.delete(stream);
  }

  /** Called when a connection has read bytes that cannot be processed in this turn. */
  onWaiting(): void {
    this.#waitingReads.spend(1);
    // Stop the connections at the moment at which this turn's budget of deferred reads is used up.
    if (this.#waitingReads.left !== 0 || this.#readingStreams.size === 0) return;
    // If connections are stopped already, the running restart loop picks up the new ones too.
    if (this.#stoppedStreams.size === 0) this.#restartQueue.add(this.#restartGradually());
    for (const stream of this.#readingStreams) {
      const { _handle: handle } = stream;
      if (handle?.reading === true) handle.readStop?.();
      this.#stoppedStreams.add(stream);
    }
    this.#readingStreams.clear();
  }

  /** Restarts the stopped connections. Each `yield` waits for the next event loop turn. */
  *#restartGradually(): Sliced<void> {
    let count = 0;
    for (const stream of this.#stoppedStreams) {
      this.#stoppedStreams.delete(stream);
      this.#readingStreams.add(stream);
      start(stream);
      count += 1;
      if (count % startsPerTurn === 0 && this.#stoppedStreams.size > 0) yield;
    }
  }
}

/**
 * Restarts reading. The result of `readStart` is ignored, because it fails only if the connection is already reading or
 * has ended.
 */
function start({ _handle: handle, destroyed }: Stream): void {
  if (!destroyed && handle?.reading === true) handle.readStart?.();
}
