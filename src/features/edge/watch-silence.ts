import type { CancelTimer, Clock } from '../../core/clock.js';
import { onGrid } from '../../core/time/grid.js';

/** What shows whether the other side of a link is there. */
export interface Pulse {
  /** All bytes that have come on the link. */
  countBytes(): number;
  /** Asks the other side for an answer. */
  ask(): void;
}

/** Who wants to know of silence. */
export interface SilenceListener {
  /** While this is false, the link is not asked and does not count as silent. */
  readonly isWanted: () => boolean;
  readonly onChange: (isSilent: boolean) => void;
}

// Times are counted in looks, so a time in which this process was blocked counts as one look.
const lookMs = 500;
/** A hub speaks on an idle link every two seconds, so an edge seldom has to ask. */
const askLooks = 4;
const silentLooks = 6;

/** Says when a link has brought nothing for three seconds, and when it speaks again. */
export function watchSilence(clock: Clock, pulse: Pulse, { isWanted, onChange }: SilenceListener): CancelTimer {
  let bytes = pulse.countBytes();
  let quietLooks = 0;
  return onGrid(clock, lookMs, () => {
    const wasSilent = quietLooks >= silentLooks;
    const before = bytes;
    bytes = pulse.countBytes();
    quietLooks = bytes === before && isWanted() ? quietLooks + 1 : 0;
    if (quietLooks === askLooks) pulse.ask();
    if (quietLooks === silentLooks) onChange(true);
    else if (quietLooks === 0 && wasSilent) onChange(false);
  });
}
