import type { CancelTimer, Clock } from '../../core/clock.js';
import { every } from '../../core/time/every.js';

/** What shows whether the other side of a link is there. */
export interface Pulse {
  /** All bytes that have come on the link. */
  countBytes(): number;
  /** Asks the other side for an answer. */
  ask(): void;
}

// Times are counted in looks, so a time in which this process was blocked counts as one look.
const lookMs = 1000;
/** A hub speaks on an idle link every two seconds, so an edge seldom has to ask. */
const askLooks = 2;
const silentLooks = 4;

/** Says when a link has brought nothing for four seconds, and when it speaks again. */
export function watchSilence(clock: Clock, pulse: Pulse, onChange: (isSilent: boolean) => void): CancelTimer {
  let bytes = pulse.countBytes();
  let quietLooks = 0;
  return every(clock, lookMs, () => {
    const wasSilent = quietLooks >= silentLooks;
    const before = bytes;
    bytes = pulse.countBytes();
    quietLooks = bytes === before ? quietLooks + 1 : 0;
    if (quietLooks === askLooks) pulse.ask();
    if (quietLooks === silentLooks) onChange(true);
    else if (quietLooks === 0 && wasSilent) onChange(false);
  });
}
