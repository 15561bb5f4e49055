import { AbortListener } from '../../base/abort-listener.js';
import type { CancelToken } from '../../base/cancel.js';
import type { Unlisten } from '../../base/listeners.js';

/** An AbortSignal as a `CancelToken`. However many requests share the signal, it gets one event listener. */
export class AbortToken implements CancelToken {
  readonly #signal: AbortSignal;

  constructor(signal: AbortSignal) {
    this.#signal = signal;
  }

  get cancelled(): boolean {
    return this.#signal.aborted;
  }

  get reason(): unknown {
    return this.#signal.reason;
  }

  listen(handle: (reason: unknown) => void): Unlisten {
    const listener = new AbortListener(this.#signal);
    listener.start(handle);
    return () => listener.stop();
  }
}
