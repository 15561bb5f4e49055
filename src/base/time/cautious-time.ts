/**
 * Variants of the current time that allow for a wrong system clock. A clock that jumps ahead would otherwise make a
 * node delete data or run scheduled work too early. Each running node has a `ClockCheck`, which estimates the error
 * from observed jumps and from the clocks of other machines.
 *
 * The *machine* time is the raw system clock. `wallMs` is the time for timestamps, which is corrected only for gross
 * errors.
 */
import { type Clock, toWallMs, type WallMs } from '../clock.js';
import type { ClockCheck } from './clock-check.js';

/**
 * The `ClockCheck` of each clock that belongs to a running node. Any other clock is trusted. Of its methods, `stampMs`
 * returns the corrected timestamp, `leadMs` how far that is ahead of the majority of machines, and `doubtMs` the
 * uncertainty.
 */
export const clockChecks: WeakMap<object, ClockCheck> = new WeakMap();

type WallClock = Pick<Clock, 'wallMs'>;

/**
 * Converts a reading of the system clock to the `wallMs` of `clock`. The two are equal, unless the system clock is
 * known to be wrong by more than a day.
 */
export function machineToWallMs(clock: WallClock, machineMs: number): WallMs {
  return toWallMs(clockChecks.get(clock)?.stampMs(machineMs) ?? machineMs);
}

/** Reads the system clock without any correction. */
export function readMachineMs(clock: Pick<Clock, 'wallMs' | 'machineMs'>): WallMs {
  return clock.machineMs?.() ?? clock.wallMs();
}

/**
 * Returns the time that readers use for age and expiry. It is the time of the majority of machines, even if `wallMs` is
 * ahead of it by less than a day.
 */
export function majorityMs(clock: WallClock): number {
  const wallMs = clock.wallMs();
  return wallMs - (clockChecks.get(clock)?.leadMs(wallMs) ?? 0);
}

/**
 * Returns the time for irreversible actions, such as deleting old data: `wallMs` minus its full uncertainty
 * (`-Infinity` stands for data of any age). It is never later than the system clock.
 */
export function cautiousMs(clock: WallClock): number {
  return clock.wallMs() - uncertaintyMs(clock, -Infinity);
}

/**
 * Returns the uncertainty to subtract from `wallMs` before data with the timestamp `sinceMs` is deleted for its age.
 */
export function uncertaintyMs(clock: WallClock, sinceMs: number): number {
  return clockChecks.get(clock)?.doubtMs(sinceMs) ?? 0;
}

/** True while `wallMs` seems to be months ahead. A suspend or a weekend of downtime is too short to count. */
export function isFarAhead(clock: WallClock): boolean {
  return clockChecks.get(clock)?.isFarAhead() ?? false;
}

/**
 * Returns the time with which to decide whether scheduled one-time work is due. A suspend looks like a clock jump, but
 * must not delay such work. So the uncertainty is subtracted only if the clock seems to be months ahead.
 */
export function dueNowMs(clock: WallClock): number {
  return isFarAhead(clock) ? cautiousMs(clock) : clock.wallMs();
}
