import type { Clock, MonotonicMs } from '../../base/clock.ts';
import type { EventHandler, SubscriptionTiming } from './api.ts';
import { isThenable } from '../../base/thenable.ts';

/**
 * Measures every n-th event of a subscription: how long it waited and how long its handler took. Only subscriptions
 * with `measureEvery` have a meter.
 */
export class HandlerMeter {
  readonly #clock: Clock;
  readonly #every: number;
  readonly #lag = new DurationStats();
  readonly #handler = new DurationStats();
  #eventCount = 0;
  /** How long the next event to be handled has waited in the queue. */
  #waitedMs = 0;

  constructor(clock: Clock, every: number) {
    this.#clock = clock;
    this.#every = every;
  }

  /** Wraps a handler so that its calls are measured. */
  wrap(handler: EventHandler): EventHandler {
    return (event) => {
      const lagMs = this.#waitedMs;
      this.#waitedMs = 0;
      this.#eventCount += 1;
      if ((this.#eventCount - 1) % this.#every !== 0) return handler(event);
      this.#lag.add(lagMs);
      const end = this.#startTimer();
      let isAsync = false;
      try {
        const result = handler(event);
        if (!isThenable(result)) return result;
        // In some libraries `then` starts the work, so call it only once.
        const settled = Promise.resolve(result);
        isAsync = true;
        void settled.then(end, end);
        return settled;
      } finally {
        if (!isAsync) end();
      }
    };
  }

  /** Returns the arrival timestamp for an event that is queued. */
  stamp(): MonotonicMs {
    return this.#clock.now();
  }

  /** Records that the next event for the handler has been queued since `arrivedAt`. */
  waited(arrivedAt: MonotonicMs): void {
    this.#waitedMs = this.#clock.now() - arrivedAt;
  }

  read(): SubscriptionTiming {
    const [lag, handler] = [this.#lag, this.#handler];
    return {
      samples: lag.count,
      lagMsMean: lag.mean,
      lagMsMax: lag.max,
      handlerMsMean: handler.mean,
      handlerMsMax: handler.max,
    };
  }

  #startTimer(): () => void {
    const startedAt = this.#clock.now();
    return () => this.#handler.add(this.#clock.now() - startedAt);
  }
}

class DurationStats {
  count = 0;
  max = 0;
  #sum = 0;

  get mean(): number {
    return this.count === 0 ? 0 : this.#sum / this.count;
  }

  add(ms: number): void {
    this.count += 1;
    this.#sum += ms;
    this.max = Math.max(this.max, ms);
  }
}
