import { after, type CancelTimer, type Clock, type MonotonicMs } from '../../../base/clock.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { RegistrySession } from '../api.ts';

/**
 * Fraction of the session timeout during which the client treats its session as valid. The rest is a safety margin for
 * clock drift, and for lock holders to stop their work.
 */
const validFraction = 0.8;

/**
 * The client's view of its registry session, to which its locks belong. It expires by the local clock before the
 * registry can end it, so a holder that is cut off stops before another gets its lock. The timeout counts from when the
 * last confirmed renewal was sent.
 */
export class TimedSession implements RegistrySession {
  readonly id: string;
  readonly sessionMs: number;
  readonly #clock: Clock;
  readonly #lost = new AbortController();
  #sentAt: MonotonicMs;
  #cancelTimer: CancelTimer;

  constructor(clock: Clock, granted: { readonly id: string; readonly sessionMs: number }, sentAt: MonotonicMs) {
    this.id = granted.id;
    this.sessionMs = granted.sessionMs;
    this.#clock = clock;
    this.#sentAt = sentAt;
    this.#cancelTimer = this.#setTimer();
  }

  get lost(): AbortSignal {
    return this.#lost.signal;
  }

  get isValid(): boolean {
    return !this.lost.aborted && this.#clock.now() < this.#sentAt + this.sessionMs * validFraction;
  }

  /** The time until the registry may end the session. */
  get remainingMs(): number {
    return this.#sentAt + this.sessionMs - this.#clock.now();
  }

  /** Records a confirmed renewal that was sent at `sentAt`. A late confirmation does not revive an expired session. */
  renewed(sentAt: MonotonicMs): void {
    if (!this.isValid) {
      this.end();
      return;
    }
    this.#sentAt = sentAt;
    this.#cancelTimer();
    this.#cancelTimer = this.#setTimer();
  }

  end(reason: unknown = new ClusterError('unavailable', 'the session with the registry has ended')): void {
    this.#cancelTimer();
    this.#lost.abort(reason);
  }

  #setTimer(): CancelTimer {
    return this.#clock.setTimer(after(this.#sentAt, this.sessionMs * validFraction), () => this.end());
  }
}
