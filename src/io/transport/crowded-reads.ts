import type { Duplex } from 'node:stream';
import type { Clock } from '../../base/clock.js';
import { type Sliced, SliceQueue } from '../../base/time/slices.js';
import { TurnBudget } from '../../base/time/turn-budget.js';

/** The part of Node.js below a socket. `reading` says whether the socket wants bytes, and this file never changes it. */
interface ReadHandle {
  readonly reading?: boolean;
  readStart?(): number;
  readStop?(): number;
}

type Stream = Duplex & { readonly _handle?: ReadHandle | null };

/** Reading a request that must then wait takes about 20 µs. To stop a connection takes a tenth of that. */
export const waitingReadsPerTurn = 256;
const startsPerTurn = waitingReadsPerTurn / 2;

/**
 * Stops the reading of all connections of a server when very many send at the same moment, and starts it again for a few in each turn.
 * Node.js alone reads all of them in one turn of the event loop, also those that are paused.
 */
export class CrowdedReads {
  readonly #waitingReads: TurnBudget;
  readonly #slices: SliceQueue;
  readonly #started = new Set<Stream>();
  /** In the order in which they start again. */
  readonly #stopped = new Set<Stream>();

  constructor(clock: Clock) {
    this.#waitingReads = new TurnBudget(clock, waitingReadsPerTurn);
    this.#slices = new SliceQueue(clock);
  }

  /** `delete` MUST follow. */
  add(stream: Stream): void {
    this.#started.add(stream);
  }

  /** The connection is closed, or has another owner. */
  delete(stream: Stream): void {
    if (this.#stopped.delete(stream)) start(stream);
    this.#started.delete(stream);
  }

  /** A connection has read bytes for which this turn has no time. */
  onWaiting(): void {
    this.#waitingReads.spend(1);
    if (this.#waitingReads.left !== 0 || this.#started.size === 0) return;
    if (this.#stopped.size === 0) this.#slices.add(this.#startAll());
    for (const stream of this.#started) {
      const { _handle: handle } = stream;
      if (handle?.reading === true) handle.readStop?.();
      this.#stopped.add(stream);
    }
    this.#started.clear();
  }

  *#startAll(): Sliced<void> {
    let count = 0;
    for (const stream of this.#stopped) {
      this.#stopped.delete(stream);
      this.#started.add(stream);
      start(stream);
      count += 1;
      if (count % startsPerTurn === 0 && this.#stopped.size > 0) yield;
    }
  }
}

/** It fails only for a connection that reads already, or has ended. */
function start({ _handle: handle, destroyed }: Stream): void {
  if (!destroyed && handle?.reading === true) handle.readStart?.();
}
