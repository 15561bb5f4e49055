import { after, type CancelTimer, type Clock } from '../../base/clock.js';
import type { ClusterError } from '../../base/errors.js';

/** The wait of `start` until this node knows the other members. */
export class Join {
  readonly #clock: Clock;
  #settle: ((fault: ClusterError | undefined) => void) | undefined;
  #cancelTimer: CancelTimer | undefined;
  #lookUpFault: unknown;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isWaiting(): boolean {
    return this.#settle !== undefined;
  }

  /** Why the last look-up of a seed failed. `undefined` if none did. */
  get lookUpFault(): unknown {
    return this.#lookUpFault;
  }

  noteLookUpFault(fault: unknown): void {
    this.#lookUpFault = fault;
  }

  /** Resolves with the fault that `end` is given, or with `undefined` after `timeoutMs`. */
  wait(timeoutMs: number): Promise<ClusterError | undefined> {
    return new Promise((resolve) => {
      this.#settle = resolve;
      this.#cancelTimer = this.#clock.setTimer(after(this.#clock.now(), timeoutMs), () => this.end(undefined));
    });
  }

  /** Ends the wait. A fault says why this node must not join. */
  end(fault: ClusterError | undefined): void {
    this.#cancelTimer?.();
    this.#settle?.(fault);
    this.#settle = undefined;
  }
}
