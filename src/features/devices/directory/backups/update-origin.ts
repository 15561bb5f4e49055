import type { DeviceRecord } from '../device-record.js';
import type { DirectoryUpdate } from '../directory-calls.js';
import { forgetS } from '../record-sweeper.js';

/** The record fields that distinguish the current device of a name from earlier, removed ones. */
export type DeviceMarks = Pick<DeviceRecord, 'removed' | 'entryRevision'>;

/** Reason reported when values of `unknown` origin are dropped. */
export const unknownOriginMessage = `saved values are more than ${forgetS / 86_400} days old, and may be from a removed device of this name`;

/**
 * Determines whether latest values from a backup or a data directory come from the current device (`present`), or from
 * a removed one with the same name. The update's `since` is a time at which its device existed, and is compared with
 * the record's time of removal, both in microseconds.
 *
 * A removal is forgotten after `forgetS` seconds. An update that was saved longer ago is therefore `unknown`, unless
 * the device's entry was last changed (`entryRevision`) no later than `since`.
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
