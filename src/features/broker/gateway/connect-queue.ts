import { after, type CancelTimer, type Clock, type MonotonicMs } from '../../../core/clock.js';
import type { Connection } from '../../../io/transport/connections.js';
import { whenOverdue } from '../../../core/time/when-overdue.js';

/**
 * Connections that wait until earlier ones are admitted or refused. Nothing is read from them meanwhile. After an outage all devices connect
 * at once; closing their connections would only bring them back. A connection that has waited for `waitMaxMs` is given up.
 */
export class ConnectQueue {
  readonly #clock: Clock;
  readonly #waitMaxMs: number;
  readonly #onExpired: (connection: Connection) => void;
  readonly #waiting = new Map<Connection, MonotonicMs>();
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
    this.#waiting.set(connection, after(this.#clock.now(), this.#waitMaxMs));
    if (this.#waiting.size === 1) this.#watch();
  }

  /** Says whether the connection was in the queue. */
  delete(connection: Connection): boolean {
    const wasWaiting = this.#waiting.delete(connection);
    if (this.#waiting.size === 0) this.#cancelTimer?.();
    return wasWaiting;
  }

  /** Removes and returns the oldest connection; `undefined` if the queue is empty. */
  take(): Connection | undefined {
    const [first] = this.#waiting.keys();
    if (first !== undefined) this.delete(first);
    return first;
  }

  /** One timer, for the oldest connection. */
  #watch(): void {
    this.#cancelTimer?.();
    const [first] = this.#waiting.values();
    if (first !== undefined) this.#cancelTimer = whenOverdue(this.#clock, first, this.#expire);
  }

  readonly #expire = (): void => {
    const now = this.#clock.now();
    for (const [connection, until] of this.#waiting) {
      if (until > now) break;
      this.#waiting.delete(connection);
      this.#onExpired(connection);
    }
    this.#watch();
  };
}
