import type { CancelTimer, Clock } from '../../base/clock.js';
import { onGrid } from '../../base/time/grid.js';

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
/** Leaves time for a round trip of 2.5 s. */
const slowSilentLooks = 9;
/** A way counts as slow from its second late answer within this time, and until it has had none for this time. */
const rememberLooks = 120;

/**
 * Says when a link has brought nothing for three seconds, and when it speaks again. A slow way gets 4.5 s. Otherwise it would be silent after
 * many questions, and each silence costs a new connection.
 */
export function watchSilence(clock: Clock, pulse: Pulse, { isWanted, onChange }: SilenceListener): CancelTimer {
  let bytes = pulse.countBytes();
  let quietLooks = 0;
  let looksSinceLate = Infinity;
  let isSlow = false;
  let isSilent = false;
  return onGrid(clock, lookMs, () => {
    const before = bytes;
    bytes = pulse.countBytes();
    const isLate = bytes !== before && quietLooks >= silentLooks && quietLooks < slowSilentLooks;
    isSlow = (isSlow || isLate) && looksSinceLate < rememberLooks;
    looksSinceLate = isLate ? 0 : looksSinceLate + 1;
    quietLooks = bytes === before && isWanted() ? quietLooks + 1 : 0;
    if (quietLooks === askLooks) pulse.ask();
    const wasSilent = isSilent;
    isSilent = quietLooks >= (isSlow ? slowSilentLooks : silentLooks);
    if (isSilent !== wasSilent) onChange(isSilent);
  });
}
