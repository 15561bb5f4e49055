/**
 * Variants of the current time that allow for a wrong system clock. A clock that jumps ahead would otherwise make a
 * node delete data or run scheduled work too early. Each running node has a `ClockCheck`, which estimates the error
 * from observed jumps and from the clocks of other machines.
 *
 * The *machine* time is the raw system clock. `wallMs` is the time for timestamps, which is corrected only for gross
 * errors.
 */
import { type Clock, toWallMs, type WallMs } from '../clock.ts';
import type { ClockCheck } from './clock-check.ts';

/** The `ClockCheck` of each clock that belongs to a running node. Any other clock is trusted. */
export const clockChecks: WeakMap<object, ClockCheck> = new WeakMap();

type WallClock = Pick<Clock, 'wallMs'>;

/**
 * Converts a reading of the system clock to the `wallMs` of `clock`. The two are equal, unless the system clock is
 * known to be wrong by more than a day.
 */
export function machineToWallMs(clock: WallClock, machineMs: number): WallMs {
  return toWallMs(clockChecks.get(clock)?.toTimestampMs(machineMs) ?? machineMs);
}

/** Reads the system clock without any correction. */
export function readMachineMs(clock: Pick<Clock, 'wallMs' | 'machineMs'>): WallMs {
  return clock.machineMs?.() ?? clock.wallMs();
}

/**
 * Returns the time with which to check whether something, such as a token, has expired. All nodes should agree on that,
 * so if a majority of machines has an earlier time than `wallMs`, their time is returned.
 */
export function majorityMs(clock: WallClock): number {
  const wallMs = clock.wallMs();
  return wallMs - (clockChecks.get(clock)?.aheadOfMajorityMs(wallMs) ?? 0);
}

/**
 * Returns the time for irreversible actions, such as deleting old data: `wallMs` minus the amount by which it may be
 * ahead. It is never later than the system clock. Passing `-Infinity` as the timestamp of the data gives the worst
 * case.
 */
export function cautiousMs(clock: WallClock): number {
  return clock.wallMs() - uncertaintyMs(clock, -Infinity);
}

/**
 * Returns how much to subtract from `wallMs` before deciding whether data with the timestamp `sinceMs` is old enough to
 * delete. If the clock has jumped ahead by a week, data from before the jump looks a week older than it is, so the
 * result is a week. For data from after the jump it is 0.
 */
export function uncertaintyMs(clock: WallClock, sinceMs: number): number {
  return clockChecks.get(clock)?.ageUncertaintyMs(sinceMs) ?? 0;
}

/** True while `wallMs` seems to be months ahead. A suspend or a weekend of downtime is too short to count. */
export function isFarAhead(clock: WallClock): boolean {
  return clockChecks.get(clock)?.isFarAhead() ?? false;
}

/**
 * Returns the time with which to decide whether scheduled one-time work is due. A machine that wakes from a suspend
 * looks as if its clock had jumped ahead, but its new time is correct, and `cautiousMs` would make the work late. So
 * `cautiousMs` is used only if the clock seems to be months ahead.
 */
export function dueNowMs(clock: WallClock): number {
  return isFarAhead(clock) ? cautiousMs(clock) : clock.wallMs();
}
