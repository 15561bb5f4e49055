import { ClusterError } from '../../base/errors.js';
import { orderHeader } from '../devices/api/machine/report-order.js';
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
  const hops = readHops(headers) + 1;
  if (hops > hopsMax) {
    throw new ClusterError('call-depth', `an event for ${topic} came through ${hopsMax} rules; they feed each other`);
  }
  // Several times faster than a spread with a new field.
  const next: Record<string, string> = {};
  for (const name in headers) if (name !== idHeader && name !== orderHeader) next[name] = headers[name] ?? '';
  next[hopsHeader] = String(hops);
  if (id !== undefined) next[idHeader] = id;
  return next;
}

/**
 * How full a rule may be to take an event that waits for its acknowledgement, from 1 to 2. Each rule that the event has passed gives it more capacity.
 * Otherwise full rules that feed each other would wait for ever.
 */
export function findFillMax(headers: RuleMessage['headers']): number {
  return 1 + Math.min(readHops(headers), hopsMax) / hopsMax;
}

/** A device can send a header of this name with any text. */
function readHops(headers: RuleMessage['headers']): number {
  const hops = Number(headers[hopsHeader] ?? 0);
  return Number.isSafeInteger(hops) && hops > 0 ? hops : 0;
}

const firstHop = Object.freeze({ [hopsHeader]: '1' });

/** The order of a report says nothing about an output, which may be the report of another device. */
function isEmpty(headers: object): boolean {
  for (const name in headers) if (name !== orderHeader) return false;
  return true;
}
