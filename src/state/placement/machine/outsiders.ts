import type { MonotonicMs } from '../../../base/clock.ts';
import type { SlotEnd } from '../data-directory-contract.ts';
import type { Source } from './slot-sources.ts';

/**
 * The newest change of a slot on each outsider, as the counter of the owner's term and the change's number; `undefined`
 * for an outsider that has not responded.
 */
export type NewestChangeByOutsider = ReadonlyMap<string, SlotEnd | undefined>;

/**
 * Queries the *outsiders* of a role (one kind of keys): the live members that have a data directory but have not joined
 * the role.
 *
 * An outsider may have been in the role before it restarted, and may have the newest records of a slot (a group of
 * those keys) on its disk. A node that takes the slot over would not notice, because an outsider consents to a takeover
 * without reading its disk. So for a strict slot, which must lose no confirmed change, the outsiders are queried if the
 * registry does not know the slot's replicas, or if those replicas have all restarted.
 */
export interface Outsiders {
  /** True while a response is probably still in flight. */
  hasPendingResponses(now: MonotonicMs): boolean;
  newestChangesOf(slot: number, now: MonotonicMs): NewestChangeByOutsider;
}

/**
 * The outsiders that may have later changes than the nodes from which the new owner would take the records (`chosen`).
 */
export function findOutsidersAhead(
  newestByOutsider: NewestChangeByOutsider,
  chosen: readonly Source[],
): readonly string[] {
  const isCovered = ([counter, last]: SlotEnd): boolean =>
    // Compare by term counter first, and within a term by change number.
    chosen.some(([, { newest }]) => ((newest?.term.counter ?? 0) - counter || (newest?.last ?? 0) - last) >= 0);
  return [...newestByOutsider]
    .filter(([, newestChange]) => newestChange === undefined || !isCovered(newestChange))
    .map(([node]) => node);
}
