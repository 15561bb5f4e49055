import { Listeners, type Unlisten } from './listeners.js';

/** Says that work is no longer wanted. Pure modules use it in place of an AbortSignal, which is not part of the language. */
export interface CancelToken {
  readonly cancelled: boolean;
  /** Why, as given to `cancel`. */
  readonly reason: unknown;
  /** Calls `handle` once, when the work is cancelled. Calls it at once when that has happened already. */
  listen(handle: (reason: unknown) => void): Unlisten;
}

/** The side that cancels. A second `cancel` changes nothing. */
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
