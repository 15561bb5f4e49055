import { type Clock, toWallMs, type WallMs } from '../clock.js';
import type { ClockCheck } from './clock-check.js';

/** The check of each clock that belongs to a running node. Any other clock is believed. */
export const clockChecks: WeakMap<object, ClockCheck> = new WeakMap();

type WallClock = Pick<Clock, 'wallMs'>;

/** The `wallMs` of a clock. It is `machineMs`, unless that is known to be wrong by more than a day. */
export function machineToWallMs(clock: WallClock, machineMs: number): WallMs {
  return toWallMs(clockChecks.get(clock)?.stampMs(machineMs) ?? machineMs);
}

/** What the clock of the machine shows, right or wrong. */
export function readMachineMs(clock: Pick<Clock, 'wallMs' | 'machineMs'>): WallMs {
  return clock.machineMs?.() ?? clock.wallMs();
}

/** The time by which a reader judges age and expiry: that of most machines, also if `wallMs` is ahead of it by less than a day. */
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

/** True while `wallMs` seems to be months ahead. A suspend or a weekend is not enough. */
export function isFarAhead(clock: WallClock): boolean {
  return clockChecks.get(clock)?.isFarAhead() ?? false;
}

/** The time for work that is planned for a moment and runs once. It must not be late after a suspend, so it is cautious only if `isFarAhead`. */
export function dueNowMs(clock: WallClock): number {
  return isFarAhead(clock) ? cautiousMs(clock) : clock.wallMs();
}
