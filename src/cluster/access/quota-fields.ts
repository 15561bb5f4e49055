import { count, fields, size } from '../../config/kinds.ts';
import type { Quotas } from './machine/quotas.ts';

/** The field `quotas` of accounts, roles, brokers and listeners. */
export const quotaFields = fields({
  /** Maximum number of connections per node. @defaultValue no limit */
  connectionsMax: count({ min: 0 }),
  /** Maximum number of stored MQTT sessions that one node owns. @defaultValue no limit */
  sessionsMax: count({ min: 0 }),
  /** Maximum number of MQTT topic filters and browser subscription patterns per node. @defaultValue no limit */
  filtersMax: count({ min: 0 }),
  /** Maximum number of online devices per node. @defaultValue no limit */
  devicesMax: count({ min: 0 }),
  /** Maximum size of the messages queued in MQTT sessions per node, including topics and properties. @defaultValue no limit */
  queuedBytesMax: size({ min: 0 }),
  /**
   * Maximum size of the retained and delayed messages that one node owns, including topics and properties.
   * @defaultValue no limit
   */
  retainedBytesMax: size({ min: 0 }),
  /** Maximum size of one message. @defaultValue the limit of the listener */
  messageBytesMax: size(),
  /** Maximum number of messages per second, across all connections to one node. @defaultValue no limit */
  messagesPerSecondMax: count(),
});

/** Merges quotas; the first defined value of each wins. Returns `undefined` if no quota is defined. */
export function mergeQuotas(quotaSets: readonly (Quotas | undefined)[]): Quotas | undefined {
  const entries = quotaSets.flatMap((quotas) => Object.entries(quotas ?? {})).filter(([, max]) => max !== undefined);
  return entries.length === 0 ? undefined : Object.fromEntries(entries.toReversed());
}
