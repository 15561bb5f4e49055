import type { CancelTimer, Clock } from '../../base/clock.js';
import { onGrid } from '../../base/time/grid.js';

/** Liveness signals of a link. */
export interface Pulse {
  /** Total number of bytes received on the link. */
  countBytes(): number;
  /** Sends a keep-alive, to which the other side must respond. */
  ask(): void;
}

export interface SilenceListener {
  /** While this returns false, the link is not pinged and does not count as silent. */
  readonly isWanted: () => boolean;
  readonly onChange: (isSilent: boolean) => void;
}

// Durations are counted in ticks of this length, so that a period in which this process was blocked counts as only one
// tick.
const lookMs = 500;
/**
 * Quiet ticks after which the link is pinged. A hub sends on an idle link every two seconds, so this is rarely needed.
 */
const askLooks = 4;
const silentLooks = 6;
/** Quiet ticks after which a slow link counts as silent. This allows a round trip of 2.5 s. */
const slowSilentLooks = 9;
/** A link counts as slow from its second late response within this many ticks, until it has had none for as long. */
const rememberLooks = 120;

/**
 * Calls `onChange` when a link has received nothing for three seconds, and again when traffic resumes. A slow link gets
 * 4.5 s. Otherwise it would often count as silent, and each silence costs a new connection.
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
