import type { DeviceRecord } from '../device-record.js';
import type { DirectoryUpdate } from '../directory-calls.js';
import { forgetS } from '../record-sweeper.js';

/** What tells the present device of a name from earlier ones. */
export type DeviceMarks = Pick<DeviceRecord, 'removed' | 'entryRevision'>;

/** Why values of an `unknown` origin are given up. */
export const unknownOriginText = `saved values are more than ${forgetS / 86_400} days old, and may be from a removed device of this name`;

/**
 * Says whether updates come from the present device, or from a removed one that had the same name. A removal is forgotten after some days. Older updates
 * count only if the entry of the device has not changed since.
 */
export function judgeOrigin(
  { since, savedMs }: DirectoryUpdate,
  { removed, entryRevision }: DeviceMarks,
  wallMs: number,
): 'present' | 'removed' | 'unknown' {
  if (since === undefined) return 'present';
  if (since < (removed ?? 0)) return 'removed';
  const mayBeForgotten = savedMs !== undefined && wallMs - savedMs > forgetS * 1000;
  return mayBeForgotten && (entryRevision ?? Infinity) > since ? 'unknown' : 'present';
}
