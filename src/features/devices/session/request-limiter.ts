import { after, type Clock } from '../../../base/clock.ts';
import { ClusterError } from '../../../base/errors.ts';
import { within } from '../../../base/time/waiting.ts';

/** Limits on the requests of all devices of a node together. */
export const requestLimits = {
  runningMax: 256,
  bytesMax: 32 * 1024 * 1024,
  waitingMax: 20_000,
  /**
   * Max running and queued requests of one device. A connection handles its built-in requests sequentially.
   */
  perDeviceMax: 8,
  /** Timeout for the wait in the queue, and separately for the work itself. */
  timeoutMs: 10_000,
} as const;

interface QueuedRequest {
  readonly bytes: number;
  readonly begin: () => void;
}

/**
 * Limits the number and the total response bytes of the requests that devices make to a node, such as for firmware
 * chunks or desired values, so that a whole fleet cannot exhaust its memory. Further requests wait in FIFO order.
 */
export class RequestLimiter {
  readonly #clock: Clock;
  readonly #waiting = new Set<QueuedRequest>();
  readonly #openByRequester = new Map<string, number>();
  #running = 0;
  #bytes = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Runs `work` when there is capacity. `bytes` is the max size of the response. Rejects with `overloaded`,
   * `deadline-exceeded` or the error of `work`.
   */
  async run<T>(
    requester: string,
    bytes: number,
    work: () => Promise<T>,
    timeoutMs: number = requestLimits.timeoutMs,
  ): Promise<T> {
    const open = this.#openByRequester.get(requester) ?? 0;
    if (open >= requestLimits.perDeviceMax || this.#waiting.size >= requestLimits.waitingMax) throw tooMany();
    this.#openByRequester.set(requester, open + 1);
    try {
      await this.#acquire(bytes);
      try {
        return await within(this.#clock, timeoutMs, work());
      } finally {
        this.#running -= 1;
        this.#bytes -= bytes;
        this.#startQueued();
      }
    } finally {
      const remaining = (this.#openByRequester.get(requester) ?? 1) - 1;
      if (remaining === 0) this.#openByRequester.delete(requester);
      else this.#openByRequester.set(requester, remaining);
    }
  }

  /** Resolves once capacity is reserved for the request. Rejects with `overloaded` if that takes too long. */
  #acquire(bytes: number): Promise<void> {
    const clock = this.#clock;
    return new Promise((resolve, reject) => {
      const cancel = clock.setTimer(after(clock.now(), requestLimits.timeoutMs), () => {
        this.#waiting.delete(waiting);
        reject(tooMany());
        this.#startQueued();
      });
      const begin = (): void => {
        cancel();
        // Yield to the event loop. Otherwise responses from memory would run the whole queue in one callback.
        clock.afterTurn(resolve);
      };
      const waiting = { bytes, begin };
      this.#waiting.add(waiting);
      this.#startQueued();
    });
  }

  #startQueued(): void {
    for (const waiting of this.#waiting) {
      if (this.#running >= requestLimits.runningMax || this.#bytes + waiting.bytes > requestLimits.bytesMax) return;
      this.#waiting.delete(waiting);
      this.#running += 1;
      this.#bytes += waiting.bytes;
      waiting.begin();
    }
  }
}

function tooMany(): ClusterError {
  return new ClusterError('overloaded', 'too many requests are open: try again in a few seconds');
}
