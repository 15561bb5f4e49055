import type { MonotonicMs } from '../../../base/clock.js';
import type { SlotEnd } from '../data-directory-contract.js';
import type { Source } from './slot-sources.js';

/** The newest change of a slot on each outsider; `undefined` for one that has not responded. */
export type OutsideEnds = ReadonlyMap<string, SlotEnd | undefined>;

/**
 * Queries the outsiders of a role: the live members with a data directory that have not joined it. Their promises say
 * nothing about their disks, and the records of the others may be too old to name them. So they are queried for a
 * strict slot whose replicas are unknown to the registry, or have all restarted.
 */
export interface Outsiders {
  /** True while a response is probably still in flight. */
  areAwaited(now: MonotonicMs): boolean;
  endsOf(slot: number, now: MonotonicMs): OutsideEnds;
}

/** The outsiders that may have later changes than the chosen nodes. */
export function findAhead(outside: OutsideEnds, chosen: readonly Source[]): readonly string[] {
  const isReached = ([counter, last]: SlotEnd): boolean =>
    chosen.some(([, { newest }]) => ((newest?.term.counter ?? 0) - counter || (newest?.last ?? 0) - last) >= 0);
  return [...outside].filter(([, end]) => end === undefined || !isReached(end)).map(([node]) => node);
}
