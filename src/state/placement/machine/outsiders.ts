import type { MonotonicMs } from '../../../base/clock.js';
import type { SlotEnd } from '../folder-contract.js';
import type { Source } from './slot-sources.js';

/** How far some members are in a slot; `undefined` if a member does not say. */
export type OutsideEnds = ReadonlyMap<string, SlotEnd | undefined>;

/**
 * The living members with a data folder that have not joined a role. Their promises say nothing of their disks, and the records of the others may
 * be too old to name them. So they are asked for a strict slot whose replicas the registry does not know, or have all restarted.
 */
export interface Outsiders {
  /** True while an answer is probably on its way. */
  areAwaited(now: MonotonicMs): boolean;
  endsOf(slot: number, now: MonotonicMs): OutsideEnds;
}

/** The members that may have later changes than the chosen nodes. */
export function findAhead(outside: OutsideEnds, chosen: readonly Source[]): readonly string[] {
  const isReached = ([counter, last]: SlotEnd): boolean =>
    chosen.some(([, { newest }]) => ((newest?.term.counter ?? 0) - counter || (newest?.last ?? 0) - last) >= 0);
  return [...outside].filter(([, end]) => end === undefined || !isReached(end)).map(([node]) => node);
}
