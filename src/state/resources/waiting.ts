import { after, type Clock } from '../../core/clock.js';
import type { Listeners } from '../../core/listeners.js';

/** Tests a condition now and after each change. Resolves with false when the time is over first. */
export function waitUntil(
  clock: Clock,
  changes: Listeners<void>,
  holds: () => boolean,
  waitMs: number,
): Promise<boolean> {
  if (holds()) return Promise.resolve(true);
  return new Promise((resolve) => {
    const end = (result: boolean): void => {
      cancel();
      unlisten();
      resolve(result);
    };
    const cancel = clock.setTimer(after(clock.now(), waitMs), () => end(false));
    const unlisten = changes.add(() => (holds() ? end(true) : undefined));
  });
}

/** Resolves with false if the work takes longer than `waitMs`. The work goes on. */
export function endsInTime(clock: Clock, work: Promise<unknown>, waitMs: number): Promise<boolean> {
  return new Promise((resolve, reject) => {
    const cancel = clock.setTimer(after(clock.now(), waitMs), () => resolve(false));
    work.finally(cancel).then(() => resolve(true), reject);
  });
}

/** Lets a long loop pause every 10 ms, so that the node still answers probes and events. */
export function createYield(clock: Clock): () => Promise<void> {
  let since = clock.now();
  return async () => {
    if (clock.now() - since < 10) return;
    await new Promise<void>((resolve) => {
      clock.afterTurn(resolve);
    });
    since = clock.now();
  };
}
