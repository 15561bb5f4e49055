import type { LogFields } from './logger.ts';

/**
 * A key among the fields of a log line. It is a symbol, so that it cannot collide with a field, and survives a spread.
 */
const expectedAtStopKey = Symbol('expected at a stop');

/**
 * Marks the fields of a warning or error that needs no action if this node is stopping, and is then logged as `info`.
 * When a whole cluster stops, each node loses its peers and its registry. Never mark the only report of lost data.
 */
export function expectedAtStop(fields: LogFields, isExpected = true): LogFields {
  return isExpected ? { ...fields, [expectedAtStopKey]: true } : fields;
}

/** Whether `expectedAtStop` has marked these fields. A program may log anything in their place, even `null`. */
export function isExpectedAtStop(fields: unknown): boolean {
  return expectedAtStopKey in Object(fields);
}
