import { count, fields, size } from '../../config/kinds.js';
import type { Quotas } from './machine/quotas.js';

/** The field `quotas` of accounts, roles, brokers and listeners. */
export const quotaFields = fields({
  /** Connections to one node. @defaultValue no limit */
  connectionsMax: count({ least: 0 }),
  /** Stored MQTT sessions that one node owns. @defaultValue no limit */
  sessionsMax: count({ least: 0 }),
  /** MQTT filters and patterns of browsers on one node. @defaultValue no limit */
  filtersMax: count({ least: 0 }),
  /** Devices that are online at one node. @defaultValue no limit */
  devicesMax: count({ least: 0 }),
  /** Bytes of topics, payloads and properties of messages that wait in MQTT sessions on one node. @defaultValue no limit */
  queuedBytesMax: size({ least: 0 }),
  /** Bytes of topics, payloads and properties of retained and delayed messages that one node owns. @defaultValue no limit */
  retainedBytesMax: size({ least: 0 }),
  /** Bytes of one message. @defaultValue the limit of the listener */
  messageBytesMax: size(),
  /** Messages in a second, over all connections to one node. @defaultValue no limit */
  messagesPerSecondMax: count(),
});

/** For each quota, the first value that is given. `undefined` if there is none. */
export function mergeQuotas(given: readonly (Quotas | undefined)[]): Quotas | undefined {
  const entries = given.flatMap((quotas) => Object.entries(quotas ?? {})).filter(([, most]) => most !== undefined);
  return entries.length === 0 ? undefined : Object.fromEntries(entries.toReversed());
}
