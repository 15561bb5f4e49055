import type { CallContext, ServerInterceptor } from '../service-types.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { Given } from '../../../config/field.ts';
import { callback, count, number } from '../../../config/kinds.ts';
import { methodOptions } from '../../../config/method-options.ts';
import { RateLimit } from '../../../base/time/rate-limit.ts';
import { clockFields, createMethodFilter, selectionFields } from './method-filter.ts';

const limitOptions = methodOptions({
  ...selectionFields,
  ...clockFields,
  /** Calls in a second that this node accepts, for all selected methods together. It may be below 1. */
  perSecond: number({ min: 0.000_01, max: 1e9, required: true }),
  /** Calls that are accepted in one burst after a pause. @defaultValue `perSecond`, rounded up */
  burst: count({ max: 1e9 }),
  /** Gives each returned key its own limit, such as `({ caller }) => caller`. @defaultValue one limit for all calls */
  by: callback<(context: CallContext) => string>(),
  /** Maximum number of keys in use at the same time. Further keys share one limit. */
  keysMax: count({ max: 1e7, defaultValue: 10_000 }),
});

/** Options of `limitCalls`. */
export interface LimitCallsOptions extends Given<typeof limitOptions> {}

/**
 * A server interceptor that refuses calls above a rate with `overloaded` and `details.retryAfterMs`. Throws
 * `invalid-options`.
 */
export function limitCalls(options: LimitCallsOptions): ServerInterceptor {
  const { methods, perSecond, keysMax, ...optional } = limitOptions.read('limitCalls', options);
  const { burst = Math.ceil(perSecond), by = () => '', now = () => performance.now() } = optional;
  const isSelected = createMethodFilter(methods);
  const buckets = new Buckets(perSecond, burst, keysMax);
  return (input, context, next) => {
    const retryAfterMs = isSelected(context) ? buckets.take(by(context), now()) : 0;
    if (retryAfterMs === 0) return next(input);
    const text = `${context.service}/${context.method} accepts ${perSecond} calls a second; try again in ${retryAfterMs} ms`;
    throw new ClusterError('overloaded', text, { details: { retryAfterMs } });
  };
}

const sweepPeriodMs = 1000;

/** A token bucket for each key. A full bucket needs no entry. */
class Buckets {
  readonly #perSecond: number;
  readonly #burst: number;
  readonly #keysMax: number;
  /** Buckets by key. All keys beyond `keysMax` share the bucket of `undefined`. */
  readonly #buckets = new Map<string | undefined, RateLimit>();
  #sweptAtMs = -Infinity;

  constructor(perSecond: number, burst: number, keysMax: number) {
    this.#perSecond = perSecond;
    this.#burst = burst;
    this.#keysMax = keysMax;
  }

  /** Takes a token and returns 0, or returns the milliseconds until there is one. */
  take(requestedKey: string, nowMs: number): number {
    if (nowMs - this.#sweptAtMs >= sweepPeriodMs) this.#sweep(nowMs);
    const key = this.#buckets.size < this.#keysMax || this.#buckets.has(requestedKey) ? requestedKey : undefined;
    const bucket = this.#buckets.get(key) ?? new RateLimit(this.#perSecond, this.#burst);
    this.#buckets.set(key, bucket);
    return bucket.take(nowMs) ? 0 : Math.ceil(bucket.waitMs(nowMs, 1));
  }

  #sweep(nowMs: number): void {
    this.#sweptAtMs = nowMs;
    for (const [key, bucket] of this.#buckets) if (bucket.available(nowMs) === this.#burst) this.#buckets.delete(key);
  }
}
