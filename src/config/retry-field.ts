import type { Field, Group } from './field.ts';
import { count, duration, fields } from './kinds.ts';
import type { Duration, DurationText } from './units.ts';

/** The defaults of a `retry` field. */
export interface RetryDefaults {
  readonly attempts: number;
  readonly backoff: DurationText;
  readonly backoffMax: DurationText;
  /**
   * Upper limit of `attempts`.
   * @defaultValue 1000000
   */
  readonly attemptsMax?: number;
}

type DelayField = Field<number | Duration, number, 'defaulted'>;

/** The standard field for a retry policy: `{ attempts: 5, backoff: 500ms, backoffMax: 30s }`. */
export function retry({
  attempts,
  backoff,
  backoffMax,
  attemptsMax = 1_000_000,
}: RetryDefaults): Group<
  { attempts: Field<number, number, 'defaulted'>; backoffMs: DelayField; backoffMaxMs: DelayField },
  'defaulted'
> {
  const shape = {
    /** Maximum number of attempts, including the first. */
    attempts: count({ defaultValue: attempts, max: attemptsMax }),
    /** Delay after the first failure. It doubles with each further failure. */
    backoffMs: duration({ defaultValue: backoff, max: '1d' }),
    /** Maximum delay between attempts. */
    backoffMaxMs: duration({ defaultValue: backoffMax, max: '1d' }),
  };
  return fields(shape, { defaultValue: {} });
}
