import type { DeviceRecord } from '../device-record.js';
import type { DeviceNews } from '../directory-calls.js';
import { forgetS } from '../record-sweeper.js';

/** What tells the present device of a name from earlier ones. */
export type DeviceMarks = Pick<DeviceRecord, 'removed' | 'entryRevision'>;

/** Why values of an `unknown` origin are given up. */
export const unknownOriginText = `saved values are more than ${forgetS / 86_400} days old, and may be from a removed device of this name`;

/** Says from which device of their name news are. The record of a removed device is forgotten in the end, and then only an unchanged entry proves it. */
export function judgeOrigin(
  { since, savedMs }: DeviceNews,
  { removed, entryRevision }: DeviceMarks,
  wallMs: number,
): 'present' | 'removed' | 'unknown' {
  if (since === undefined) return 'present';
  if (since < (removed ?? 0)) return 'removed';
  const mayBeForgotten = savedMs !== undefined && wallMs - savedMs > forgetS * 1000;
  return mayBeForgotten && (entryRevision ?? Infinity) > since ? 'unknown' : 'present';
}
