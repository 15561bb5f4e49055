import { optionError } from '../base/option-checks.ts';
import { type Duration, findGivenDurationMs } from './units.ts';

/**
 * Returns the milliseconds of an option that has two names, such as `ttl: '5m'` and `ttlMs`. It is for per-call
 * options, where reading a field declaration would be too slow. Throws `invalid-options`. The caller checks the range.
 */
export function findGivenMs(option: string, text: Duration | undefined, ms: number | undefined): number | undefined {
  if (text === undefined) return ms;
  if (ms !== undefined) throw optionError(option, 'give it only once, with a unit or in milliseconds', ms);
  const found = findGivenDurationMs(text);
  if (found === undefined) throw optionError(option, 'give a time with a unit such as ms, s, m, h or d', text);
  return found;
}
