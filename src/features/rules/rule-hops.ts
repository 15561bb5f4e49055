/**
 * Breaks cycles of rules. The event that one rule publishes can trigger another rule, or the same one again. Each
 * published event therefore carries a header that counts its hops: the rules that it has passed through.
 */
import { ClusterError } from '../../base/errors.ts';
import { markAsDerived, receivedHeader } from '../../cluster/access/system-names.ts';
import { orderHeader } from '../devices/api/machine/report-order.ts';
import type { RuleMessage } from './api.ts';

/** The header that counts the rules that an event has passed through. */
export const hopsHeader = 'rule-hops';

/** The header with the id of an output, which is the same in every retry. */
export const idHeader = 'rule-id';

/** Maximum number of rules that an event may pass through. No sensible chain of rules is this long. */
const hopsMax = 16;

/**
 * Returns the headers for an event that a rule publishes: those of the message, with the hop count incremented. Throws
 * `call-depth` above the limit, which breaks a cycle of rules.
 */
export function countHop(message: RuleMessage, topic: string, rule: string): Readonly<Record<string, string>> {
  const { headers, id } = message;
  if (id === undefined && isEmpty(headers)) return firstHop;
  const hops = readHops(headers) + 1;
  if (hops > hopsMax) {
    throw new ClusterError('call-depth', `an event for ${topic} came through ${hopsMax} rules; they feed each other`);
  }
  // This loop is several times faster than an object spread with a new field.
  const next: Record<string, string> = {};
  for (const name in headers) {
    if (name !== idHeader && name !== orderHeader && name !== receivedHeader) next[name] = headers[name] ?? '';
  }
  next[hopsHeader] = String(hops);
  if (id !== undefined) next[idHeader] = id;
  markAsDerived(next, rule);
  return next;
}

/**
 * Returns the factor, from 1 to 2, by which a rule multiplies its queue limits for an event whose sender waits for an
 * acknowledgement. The factor grows with each hop, so an event that is further along a chain still fits into a queue
 * that is full for new ones. Otherwise full rules that feed each other would deadlock.
 */
export function findFillMax(headers: RuleMessage['headers']): number {
  return 1 + Math.min(readHops(headers), hopsMax) / hopsMax;
}

/** Parses the hop count defensively, because a device can send this header with any value. */
function readHops(headers: RuleMessage['headers']): number {
  const hops = Number(headers[hopsHeader] ?? 0);
  return Number.isSafeInteger(hops) && hops > 0 ? hops : 0;
}

const firstHop = Object.freeze({ [hopsHeader]: '1' });

/**
 * True if there are no headers to forward. The ordering header of a report does not apply to an output, which may be
 * the report of another device.
 */
function isEmpty(headers: object): boolean {
  for (const name in headers) if (name !== orderHeader) return false;
  return true;
}
