import { type CancelTimer, type Clock, toMonotonicMs } from '../../../base/clock.ts';
import { OverloadQueue } from '../../../base/collections/overload-queue.ts';
import type { Connection } from '../../../io/transport/connections.ts';
import { whenOverdue } from '../../../base/time/when-overdue.ts';

/**
 * New connections of an MQTT listener that wait because too many others are in their CONNECT phase. Nothing is read
 * from them meanwhile. After an outage all devices connect concurrently, and closing their connections would only make
 * them reconnect. A connection is dropped after it has waited for `waitMaxMs`.
 */
export class ConnectQueue {
  readonly #clock: Clock;
  readonly #waitMaxMs: number;
  readonly #onExpired: (connection: Connection) => void;
  readonly #waiting = new OverloadQueue<Connection>();
  #cancelTimer: CancelTimer | undefined;

  /** `onExpired` is called for each connection that has waited too long. */
  constructor(clock: Clock, waitMaxMs: number, onExpired: (connection: Connection) => void) {
    this.#clock = clock;
    this.#waitMaxMs = waitMaxMs;
    this.#onExpired = onExpired;
  }

  get size(): number {
    return this.#waiting.size;
  }

  add(connection: Connection): void {
    this.#waiting.add(connection, this.#clock.now());
    if (this.#waiting.size === 1) this.#armTimer();
  }

  /** Returns false if the connection was not in the queue. */
  delete(connection: Connection): boolean {
    const wasWaiting = this.#waiting.delete(connection);
    if (this.#waiting.size === 0) this.#cancelTimer?.();
    return wasWaiting;
  }

  /** Removes and returns the next connection; `undefined` if the queue is empty. */
  take(): Connection | undefined {
    const next = this.#waiting.take(this.#clock.now());
    if (this.#waiting.size === 0) this.#cancelTimer?.();
    return next;
  }

  /** Sets the single timer to the deadline of the oldest connection. */
  #armTimer(): void {
    this.#cancelTimer?.();
    const { oldest } = this.#waiting;
    if (oldest === undefined) return;
    this.#cancelTimer = whenOverdue(this.#clock, toMonotonicMs(oldest.sinceMs + this.#waitMaxMs), this.#expire);
  }

  readonly #expire = (): void => {
    const now = this.#clock.now();
    for (let { oldest } = this.#waiting; oldest !== undefined; { oldest } = this.#waiting) {
      if (oldest.sinceMs + this.#waitMaxMs > now) break;
      this.#waiting.delete(oldest.item);
      this.#onExpired(oldest.item);
    }
    this.#armTimer();
  };
}
