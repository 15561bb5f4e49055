import { type Clock, toWallMs, type WallMs } from '../clock.js';
import { type ClockCheck, farMs } from './clock-check.js';

/** The check of each clock that belongs to a running node. Any other clock is believed. */
export const clockChecks: WeakMap<object, ClockCheck> = new WeakMap();

type WallClock = Pick<Clock, 'wallMs'>;

/** The `wallMs` of a clock. It is `machineMs`, unless that is known to be more than a day behind: its stamps would look old when it returns. */
export function machineToWallMs(clock: WallClock, machineMs: number): WallMs {
  return toWallMs(clockChecks.get(clock)?.stampMs(machineMs) ?? machineMs);
}

/**
 * The time by which a reader judges age and expiry: `wallMs`, unless most machines agree on an earlier time. It is no time for stamps, because
 * those machines may be the wrong ones.
 */
export function majorityMs(clock: WallClock): number {
  const wallMs = clock.wallMs();
  return wallMs - (clockChecks.get(clock)?.leadMs(wallMs) ?? 0);
}

/** The time for what cannot be undone, such as deleting what is old. It is never later than that of the machine, and `wallMs` unless that is in doubt. */
export function cautiousMs(clock: WallClock): number {
  return clock.wallMs() - doubtMs(clock, -Infinity);
}

/** What to subtract from `wallMs` before something with the time `sinceMs` is deleted for its age. */
export function doubtMs(clock: WallClock, sinceMs: number): number {
  return clockChecks.get(clock)?.doubtMs(sinceMs) ?? 0;
}

/** True while the clock seems to be months ahead. A suspend or a weekend is not enough. */
export function isFarAhead(clock: WallClock): boolean {
  return (clockChecks.get(clock)?.aheadMs() ?? 0) > farMs;
}

/** The time for work that is planned for a moment and runs once. It must not be late after a suspend, so it is cautious only if `isFarAhead`. */
export function dueNowMs(clock: WallClock): number {
  return isFarAhead(clock) ? cautiousMs(clock) : clock.wallMs();
}
