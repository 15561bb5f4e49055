import { hasFields } from '../../../base/value-paths.js';
import { findStorableJson, readingLimits } from './reading-limits.js';

/** The value of an entry, as stores get it. */
export interface EntryValue {
  /** What JSON can hold. Long integers are texts. */
  readonly value: unknown;
  readonly isCut: boolean;
}

/** The fields of commands and alarms that come from outside, and can have any size. */
const openFields: ReadonlySet<string> = new Set(['input', 'output', 'value']);

/** A value that is too large is replaced by `{ omitted: true }`. With `isNoted`, its small fields stay: they say who did what. */
export function toEntryValue(given: unknown, isNoted: boolean): EntryValue {
  const text = findStorableJson(given);
  if (text !== undefined) return { value: JSON.parse(text), isCut: false };
  const fields = isNoted && hasFields(given) ? given : {};
  // More names cannot fit.
  const names = Object.keys(fields).slice(0, readingLimits.textBytesMax / 4);
  const kept = names.filter((name) => !openFields.has(name)).map((name) => [name, fields[name]]);
  const rest = findStorableJson({ ...Object.fromEntries(kept), omitted: true });
  return { value: rest === undefined ? { omitted: true } : JSON.parse(rest), isCut: true };
}
