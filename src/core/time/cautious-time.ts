import type { Clock } from '../clock.js';
import { type ClockCheck, farMs } from './clock-check.js';

/** The check of each clock that belongs to a running node. Any other clock is believed. */
export const clockChecks: WeakMap<object, ClockCheck> = new WeakMap();

type WallClock = Pick<Clock, 'wallMs'>;

/** The time for what cannot be undone, such as deleting what is old. It is never later than `wallMs`, and the same unless that is in doubt. */
export function cautiousMs(clock: WallClock): number {
  return clock.wallMs() - (clockChecks.get(clock)?.aheadMs() ?? 0);
}

/** What to subtract from `wallMs` before something with the time `sinceMs` is deleted for its age. Unlike `cautiousMs`, it knows jumps back too. */
export function doubtMs(clock: WallClock, sinceMs: number): number {
  return clockChecks.get(clock)?.doubtMs(sinceMs) ?? 0;
}

/** How far `wallMs` may be behind the true time. */
export function behindMs(clock: WallClock): number {
  return clockChecks.get(clock)?.behindMs() ?? 0;
}

/** True while the clock seems to be months ahead. A suspend or a weekend is not enough. */
export function isFarAhead(clock: WallClock): boolean {
  return (clockChecks.get(clock)?.aheadMs() ?? 0) > farMs;
}

/** The time for work that is planned for a moment and runs once. It must not be late after a suspend, so it is cautious only if `isFarAhead`. */
export function dueNowMs(clock: WallClock): number {
  return isFarAhead(clock) ? cautiousMs(clock) : clock.wallMs();
}
