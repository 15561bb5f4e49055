import type { DeviceRecord } from '../device-record.ts';
import type { DirectoryUpdate } from '../directory-calls.ts';
import { forgetS } from '../record-sweeper.ts';

/** The record fields that distinguish the current device of a name from earlier, removed ones. */
export type DeviceMarks = Pick<DeviceRecord, 'removed' | 'entryRevision'>;

/** Reason reported when values of `unknown` origin are dropped. */
export const unknownOriginMessage = `saved values are more than ${forgetS / 86_400} days old, and may be from a removed device of this name`;

/**
 * Determines which device the latest values from a backup or a data directory belong to. A device can be removed and
 * its name reused, and the new device must not inherit the values of the old one.
 *
 * - `present`: the values belong to the current device of that name.
 * - `removed`: the update's `since`, a time at which its device is known to have existed, precedes the last removal.
 * - `unknown`: the update was saved more than `forgetS` seconds ago, after which a record forgets a removal. This does
 *   not apply if the device's entry has been unchanged since `since`, because then it cannot have been removed.
 *
 * `since`, `removed` and `entryRevision`, the last change of the entry, are all times in microseconds.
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
