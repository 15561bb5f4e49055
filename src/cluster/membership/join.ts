import { after, type CancelTimer, type Clock } from '../../base/clock.ts';
import type { ClusterError } from '../../base/errors.ts';

/**
 * Lets `SwimMembership.start` wait until this node knows the other members. It also remembers the last failed lookup of
 * a seed (an address at which to join), to explain why nobody responded.
 */
export class Join {
  readonly #clock: Clock;
  #resolve: ((error: ClusterError | undefined) => void) | undefined;
  #cancelTimer: CancelTimer | undefined;
  #lookUpError: unknown;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isWaiting(): boolean {
    return this.#resolve !== undefined;
  }

  /** The error of the last failed seed lookup. `undefined` if none failed. */
  get lookUpError(): unknown {
    return this.#lookUpError;
  }

  recordLookUpError(error: unknown): void {
    this.#lookUpError = error;
  }

  /** Resolves with the error that is passed to `end`, or with `undefined` after `timeoutMs`. */
  wait(timeoutMs: number): Promise<ClusterError | undefined> {
    return new Promise((resolve) => {
      this.#resolve = resolve;
      this.#cancelTimer = this.#clock.setTimer(after(this.#clock.now(), timeoutMs), () => this.end(undefined));
    });
  }

  /** Ends the wait. `error` is set if this node must not join. */
  end(error: ClusterError | undefined): void {
    this.#cancelTimer?.();
    this.#resolve?.(error);
    this.#resolve = undefined;
  }
}
