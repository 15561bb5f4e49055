/**
 * Statistics and iteration over the slots of one role, for `HostedRole`. A role is one kind of keys, and a slot is a
 * group of its keys with one owner node.
 */
import { internalKeyPrefix } from './stored-responses.ts';
import type { RecordTest, RoleInfo } from './api.ts';
import { isFullyReplicated } from './machine/confirmations.ts';
import type { RoleContext } from './machine/role-context.ts';
import type { SlotState } from './machine/slot-state.ts';

/** The part of `RoleInfo` that is cheap enough for metrics. */
export type SlotCounts = Omit<RoleInfo, 'records' | 'kept' | 'waiting'>;

/**
 * Counts the slots of a role that this node owns (`owned`) or replicates for another owner (`copies`). Of the owned
 * ones, `incomplete` have too few in-sync replicas, `partial` began without the records of their last owner, and
 * `moving` belong on another node.
 */
export function countSlots(role: string, context: RoleContext): SlotCounts {
  const counts = { owned: 0, incomplete: 0, partial: 0, copies: 0, moving: 0 };
  for (const { index, ownership, following } of context.slots) {
    if (following?.isLive === true) counts.copies += 1;
    if (ownership === undefined) continue;
    counts.owned += 1;
    if (ownership.isPartial) counts.partial += 1;
    // A degraded follower is a slow node for which confirmations do not wait, so `isFullyReplicated` ignores it. The
    // slot still counts as incomplete until that node has all records (`live`).
    const isDegradedFollowerLoading =
      context.degradedFollower !== undefined && ownership.followers.get(context.degradedFollower)?.phase !== 'live';
    if (isDegradedFollowerLoading || !isFullyReplicated(context, ownership)) counts.incomplete += 1;
    if (context.ranking.firstOf(index) !== context.self) counts.moving += 1;
  }
  return { role, slots: context.slots.length, ...counts };
}

/** Counts the records in owned slots, without placement's internal ones. */
export function countRecords({ slots }: RoleContext): number {
  let records = 0;
  for (const { ownership, contents } of slots) {
    if (ownership === undefined) continue;
    for (const key of contents.records.keys()) if (!key.startsWith(internalKeyPrefix)) records += 1;
  }
  return records;
}

/** Iterates over the records of a slot that pass `test`, and skips placement's internal ones. */
export function* recordsOf(
  { contents }: SlotState,
  test?: RecordTest,
): Iterable<readonly [key: string, value: Uint8Array]> {
  for (const [key, record] of contents.records) {
    if (!key.startsWith(internalKeyPrefix) && test?.(key, record) !== false) yield [key, record.value];
  }
}
