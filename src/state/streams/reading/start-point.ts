import { checkObject, optionError } from '../../../base/option-checks.ts';
import { measurePattern } from '../../../base/topic.ts';
import type { ReadOptions } from '../api.ts';

/** Where reading begins, in a form that can be sent. */
export type StartPoint =
  | { readonly kind: 'start' }
  | { readonly kind: 'new' }
  | { readonly kind: 'sequence'; readonly sequence: number }
  | { readonly kind: 'time'; readonly timeMs: number };

const advice = "give 'start', 'new', { sequence } or { time }";

/** Validates and converts the option `from`. Throws `invalid-options`. */
export function toStartPoint(from: NonNullable<ReadOptions['from']>): StartPoint {
  if (from === 'start' || from === 'new') return { kind: from };
  checkObject('from', advice, from);
  if ('sequence' in from) {
    if (!Number.isSafeInteger(from.sequence) || from.sequence < 0) {
      throw optionError('from.sequence', 'give an integer', from.sequence);
    }
    return { kind: 'sequence', sequence: Math.max(1, from.sequence) };
  }
  if (!('time' in from)) throw optionError('from', advice, from);
  const timeMs = Number(from.time);
  if (Number.isNaN(timeMs)) throw optionError('from.time', 'give a Date or milliseconds since 1970', from.time);
  return { kind: 'time', timeMs };
}

/** Validates the option `topics`; `undefined` means all topics. Throws `invalid-topic`. */
export function toPatterns(topics: ReadOptions['topics']): readonly string[] | undefined {
  if (topics === undefined) return undefined;
  const patterns = typeof topics === 'string' ? [topics] : topics;
  // `measurePattern` throws for an invalid pattern.
  for (const pattern of patterns) measurePattern(pattern);
  return patterns;
}
