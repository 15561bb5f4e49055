import { sameBytes } from '../../base/bytes.ts';
import { ClusterError } from '../../base/errors.ts';
import { topicSegment } from '../../base/topic.ts';
import type { BusApi } from '../../cluster/bus/api.ts';
import type { RecordSide } from '../../state/placement/api.ts';
import { findPendingWork, type ObjectRecord, type OutboxItem } from './object-wire.ts';
import type { TypeContext } from './type-context.ts';

export interface MergeDeps {
  readonly type: TypeContext;
  readonly bus: Pick<BusApi, 'publish'>;
  readonly merge: ((newer: unknown, older: unknown) => unknown) | undefined;
  /** Notifies placement, the layer that stores the objects, that a state is discarded. */
  readonly dropped: (() => void) | undefined;
}

/**
 * Resolves the conflict of a keyed object that several sides of a network partition have changed, and returns the
 * record to keep. `sides` has the encoded record of each side, newest first. Without a successful `merge` function of
 * the type, the newest state wins, and the others are published as events. What any side has handed on is
 * delivered in either case. Never throws.
 */
export function mergeObject(deps: MergeDeps, key: string, sides: readonly RecordSide[]): Uint8Array | undefined {
  const { type } = deps;
  const [newest, ...others] = sides;
  if (newest === undefined) return undefined;
  let failure: unknown;
  try {
    if (deps.merge !== undefined) return mergeRecords(type, deps.merge, sides);
  } catch (error) {
    type.reportBug('merge', key, error);
    failure = error;
  }
  const losers = others.filter(({ value }) => !sameBytes(value, newest.value));
  if (losers.length > 0) deps.dropped?.();
  for (const { value } of losers) {
    type.counts.conflict += 1;
    type.logError(
      'both halves of a partition changed an object, and one state is dropped: see the option merge',
      key,
      failure,
    );
    // Publish later, because subscribers may call objects, which is not allowed inside placement.
    const records = [new Uint8Array(newest.value), new Uint8Array(value)];
    type.clock.afterTurn(() => publishConflict(deps, key, records));
  }
  if (!losers.some(({ value }) => findPendingWork(value)?.hasOutbox === true)) return newest.value;
  try {
    const outbox = joinOutboxes(sides.map(({ value }) => type.codec.readRecord(value)));
    return type.codec.writeRecord({ ...type.codec.readRecord(newest.value), outbox }).slice();
  } catch (error) {
    type.logError('the outbox of the dropped state of an object is lost', key, error);
    return newest.value;
  }
}

/** The older sides come first, because they may have items that the newer one has already delivered. */
function joinOutboxes(records: readonly ObjectRecord[]): readonly OutboxItem[] {
  return [...new Map(records.toReversed().flatMap(({ outbox }) => outbox.map((item) => [item.id, item]))).values()];
}

function mergeRecords(
  type: TypeContext,
  merge: NonNullable<MergeDeps['merge']>,
  sides: readonly RecordSide[],
): Uint8Array {
  const records = sides.map(({ value }) => type.codec.readRecord(value));
  const states = records.filter((record) => !record.isDeleted).map((record) => record.state);
  const isDeleted = states.length === 0;
  const state = isDeleted ? undefined : states.reduce((newer, older) => merge(newer, older));
  if (state === undefined && !isDeleted) {
    throw new ClusterError('invalid-value', 'merge must return the state that stays');
  }
  // Keep the reminders of all sides. For equal names the newest side wins, because it is inserted last.
  const byName = new Map(
    records.toReversed().flatMap(({ reminders }) => reminders.map((one) => [one.name, one] as const)),
  );
  const reminders = [...byName.values()].toSorted((left, right) => left.atMs - right.atMs);
  const merged = type.codec.writeRecord({ state, reminders, outbox: joinOutboxes(records), isDeleted }).slice();
  type.counts.merged += 1;
  return merged;
}

function publishConflict({ type, bus }: MergeDeps, key: string, records: readonly Uint8Array[]): void {
  try {
    const [winner, dropped] = records.map((record) => type.codec.readRecord(record).state);
    bus.publish(`/objects/${topicSegment(type.name)}/conflict`, { key, kept: winner, dropped });
  } catch (error) {
    type.logError('the dropped state of an object could not be published', key, error);
  }
}
