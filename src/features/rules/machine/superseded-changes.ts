/**
 * A key stores only the latest change of its alarm, which does not tell a merge whether another side has diverged or is
 * merely behind. The key therefore also remembers the changes that it has superseded, as hashes of their output ids.
 * Unlike timestamps, these do not depend on the clocks of the two sides.
 */
import { hashText } from '../../../base/hash.ts';
import type { Alarm } from '../api/rule-state.ts';
import type { KeyState } from './key-state.ts';

/**
 * Each remembered change adds five bytes to the record. A side that is further behind counts as diverged, so the end of
 * its alarm is announced once more.
 */
const supersededMax = 16;

/** Returns the id of the output that announces the latest change of an alarm. */
export function alarmToChangeId({ id, change, atMs }: Alarm): string {
  return `${id}/${change}/${atMs}`;
}

/** Call it before a new change replaces the alarm of a key. */
export function supersedeAlarm(state: KeyState): void {
  const { alarm, superseded = [] } = state;
  if (alarm !== undefined) state.superseded = [...superseded, hashChange(alarm)].slice(-supersededMax);
}

/** True if the key has had this change of an alarm, and a later one. */
export function hasSuperseded({ superseded }: KeyState, alarm: Alarm): boolean {
  return superseded?.includes(hashChange(alarm)) === true;
}

/** Returns the changes that `kept`, the alarm that results from a merge, supersedes. Those of later sides stay longer. */
export function mergeSuperseded(
  kept: Alarm | undefined,
  sides: readonly Pick<KeyState, 'alarm' | 'superseded'>[],
): number[] | undefined {
  const hashes = new Set([
    ...sides.flatMap(({ superseded = [] }) => superseded),
    ...sides.flatMap(({ alarm }) => (alarm === undefined ? [] : [hashChange(alarm)])),
  ]);
  if (kept !== undefined) hashes.delete(hashChange(kept));
  return hashes.size === 0 ? undefined : [...hashes].slice(-supersededMax);
}

function hashChange(alarm: Alarm): number {
  return hashText(alarmToChangeId(alarm));
}
