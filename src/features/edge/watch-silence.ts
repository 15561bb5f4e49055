import type { CancelTimer, Clock } from '../../base/clock.ts';
import { onGrid } from '../../base/time/grid.ts';

/** Liveness signals of a link. */
export interface LinkProbe {
  /** Total number of bytes received on the link. */
  countBytes(): number;
  /** Sends a keep-alive, to which the other side must respond. */
  ping(): void;
}

export interface SilenceListener {
  /** While this returns false, the link is not pinged and does not count as silent. */
  readonly isEnabled: () => boolean;
  readonly onChange: (isSilent: boolean) => void;
}

// Durations are counted in ticks of this length, so that a period in which this process was blocked counts as only one
// tick.
const tickMs = 500;
/**
 * Quiet ticks after which the link is pinged. A hub sends on an idle link every two seconds, so this is rarely needed.
 */
const pingTicks = 4;
/** Quiet ticks after which a link counts as silent. */
const silentTicks = 6;
/** Quiet ticks after which a slow link counts as silent. This allows a round trip of 2.5 s. */
const slowSilentTicks = 9;
/**
 * A link becomes slow when two responses are late within this many ticks. It becomes normal again after this many ticks
 * without a late response.
 */
const slowWindowTicks = 120;

/**
 * Lets an edge detect a dead link to its hub early, so that it can switch to another. Calls `onChange` when the link
 * has received nothing for three seconds, and again when traffic resumes.
 *
 * A link whose responses are repeatedly late counts as slow, and gets 4.5 seconds instead. With the normal limit it
 * would often be mistaken for dead, and the edge would open a new connection each time.
 */
export function watchSilence(
  clock: Clock,
  link: LinkProbe,
  { isEnabled: isWanted, onChange }: SilenceListener,
): CancelTimer {
  let bytes = link.countBytes();
  let quietTicks = 0;
  let ticksSinceLate = Infinity;
  let isSlow = false;
  let isSilent = false;
  return onGrid(clock, tickMs, () => {
    const previousBytes = bytes;
    bytes = link.countBytes();
    // A response is late if it comes after a normal link would count as silent, but before a slow one would.
    const isLate = bytes !== previousBytes && quietTicks >= silentTicks && quietTicks < slowSilentTicks;
    isSlow = (isSlow || isLate) && ticksSinceLate < slowWindowTicks;
    ticksSinceLate = isLate ? 0 : ticksSinceLate + 1;
    quietTicks = bytes === previousBytes && isWanted() ? quietTicks + 1 : 0;
    if (quietTicks === pingTicks) link.ping();
    const wasSilent = isSilent;
    isSilent = quietTicks >= (isSlow ? slowSilentTicks : silentTicks);
    if (isSilent !== wasSilent) onChange(isSilent);
  });
}
