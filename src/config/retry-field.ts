import type { Field, Group } from './field.js';
import { count, duration, fields } from './kinds.js';
import type { Duration } from './units.js';

/** The defaults of a `retry` field. */
export interface RetryDefaults {
  readonly attempts: number;
  readonly backoff: Duration;
  readonly backoffMax: Duration;
  /**
   * Upper limit of `attempts`.
   * @defaultValue 1000000
   */
  readonly attemptsMax?: number;
}

type Pause = Field<number | Duration, number, 'usual'>;

/** The standard field for a retry policy: `{ attempts: 5, backoff: 500ms, backoffMax: 30s }`. */
export function retry({
  attempts,
  backoff,
  backoffMax,
  attemptsMax = 1_000_000,
}: RetryDefaults): Group<{ attempts: Field<number, number, 'usual'>; backoffMs: Pause; backoffMaxMs: Pause }, 'usual'> {
  const shape = {
    /** Maximum number of attempts, including the first. */
    attempts: count({ usual: attempts, most: attemptsMax }),
    /** Delay after the first failure. It doubles with each further failure. */
    backoffMs: duration({ usual: backoff, most: '1d' }),
    /** Maximum delay between attempts. */
    backoffMaxMs: duration({ usual: backoffMax, most: '1d' }),
  };
  return fields(shape, { usual: {} });
}
