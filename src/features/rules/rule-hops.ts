import { ClusterError } from '../../core/errors.js';
import type { RuleMessage } from './api.js';

/** The header that counts the rules that an event has passed. */
export const hopsHeader = 'rule-hops';

/** The header that is the same in each repetition of an output. */
export const idHeader = 'rule-id';

/** More than any sensible chain of rules. */
const hopsMax = 16;

/**
 * The headers for an event that a rule publishes: those of the message, with one more rule counted. Throws `call-depth` beyond the limit, so
 * that a ring of rules ends.
 */
export function countHop(message: RuleMessage, topic: string): Readonly<Record<string, string>> {
  const { headers, id } = message;
  if (id === undefined && isEmpty(headers)) return firstHop;
  // A device can send a header of this name with any text.
  const before = Number(headers[hopsHeader] ?? 0);
  const hops = (Number.isSafeInteger(before) && before > 0 ? before : 0) + 1;
  if (hops > hopsMax) {
    throw new ClusterError('call-depth', `an event for ${topic} came through ${hopsMax} rules; they feed each other`);
  }
  // Several times faster than a spread with a new field.
  const next: Record<string, string> = {};
  for (const name in headers) if (name !== idHeader) next[name] = headers[name] ?? '';
  next[hopsHeader] = String(hops);
  if (id !== undefined) next[idHeader] = id;
  return next;
}

const firstHop = Object.freeze({ [hopsHeader]: '1' });

function isEmpty(headers: object): boolean {
  for (const _ in headers) return false;
  return true;
}
