import { Listeners, type Unlisten } from './listeners.ts';

/**
 * Signals that work is cancelled. Pure modules use it in place of an AbortSignal, which is not part of the language.
 */
export interface CancelToken {
  readonly cancelled: boolean;
  /** The reason that was passed to `cancel`. */
  readonly reason: unknown;
  /** Calls `handle` once, when the work is cancelled, or synchronously if it already is. */
  listen(handle: (reason: unknown) => void): Unlisten;
}

/** A `CancelToken` with the method that cancels it. A second `cancel` has no effect. */
export class CancelSource implements CancelToken {
  readonly #listeners = new Listeners<unknown>();
  #cancelled = false;
  #reason: unknown;

  get cancelled(): boolean {
    return this.#cancelled;
  }

  get reason(): unknown {
    return this.#reason;
  }

  listen(handle: (reason: unknown) => void): Unlisten {
    if (this.#cancelled) {
      handle(this.#reason);
      return () => undefined;
    }
    return this.#listeners.add(handle);
  }

  cancel(reason?: unknown): void {
    if (this.#cancelled) return;
    this.#cancelled = true;
    this.#reason = reason;
    this.#listeners.tell(reason);
  }
}
