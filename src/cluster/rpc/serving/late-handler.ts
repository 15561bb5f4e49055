import type { LateWork } from '../../access/late-handlers.ts';
import type { Usage } from '../../access/usage.ts';

/** The parts of a node's `ServingContext` that account late handlers. */
interface LateContext {
  readonly usage?: Pick<Usage, 'lateHandlers'> | undefined;
  countLate(change: 1 | -1): void;
}

/**
 * The accounting for a handler that runs although no caller waits for it, because its call has ended or is one-way. No
 * caller limits the number of such handlers, so their memory is charged from construction until the handler ends.
 */
export class LateHandler {
  readonly #shared: LateContext;
  readonly #isBuiltIn: boolean;
  readonly #releaseMemory: (() => void) | undefined;
  /** The state of the handler's registration. A forwarded call has none. */
  readonly #registration: { lateCount: number } | undefined;
  #delaysStop = false;

  constructor(shared: LateContext, work: LateWork, registration: { lateCount: number } | undefined) {
    this.#registration = registration;
    this.#shared = shared;
    this.#isBuiltIn = work.isBuiltIn;
    this.#releaseMemory = shared.usage?.lateHandlers?.add(this, work);
  }

  /** Makes a stop of the node, and the disposal of the service, wait for the handler. Built-in services stop their own work. */
  delayStop(): void {
    if (this.#delaysStop || this.#isBuiltIn) return;
    this.#delaysStop = true;
    this.#count(1);
  }

  /**
   * Ends the accounting. If the handler's source is still closing, its memory stays charged until `closing` settles.
   * Idempotent.
   */
  end(closing?: unknown): void {
    const release = this.#releaseMemory;
    if (closing === undefined) release?.();
    else if (release !== undefined) void Promise.resolve(closing).then(release, release);
    if (!this.#delaysStop) return;
    this.#delaysStop = false;
    this.#count(-1);
  }

  #count(change: 1 | -1): void {
    if (this.#registration !== undefined) this.#registration.lateCount += change;
    this.#shared.countLate(change);
  }
}
