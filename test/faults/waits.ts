/** The times of the fault tests, from the writes of one writer. They are shown, and no test asserts them. */
import { median } from '../../bench/harness/stats.ts';

/** One write of a writer, which begins the next one only after it. */
export interface Write {
  readonly fromMs: number;
  readonly untilMs: number;
  readonly isConfirmed: boolean;
}

/** A write that takes longer was held up by something. */
const calmMs = 1000;

/** The longest time after `sinceMs` from a first try until a success. */
export function longestWaitMs(writes: readonly Write[], sinceMs: number): number {
  let longestMs = 0;
  let firstTryMs: number | undefined;
  for (const { fromMs, untilMs, isConfirmed } of writes) {
    firstTryMs ??= fromMs;
    longestMs = Math.max(longestMs, untilMs - Math.max(firstTryMs, sinceMs));
    if (isConfirmed) firstTryMs = undefined;
  }
  return longestMs;
}

/** How many times as long as before the fault the median write took that began in it; `undefined` if either time has no write. */
export function slowdown(writes: readonly Write[], sinceMs: number, healedMs: number): number | undefined {
  const before = writes.filter(({ untilMs }) => untilMs < sinceMs);
  const during = writes.filter(({ fromMs }) => fromMs >= sinceMs && fromMs < healedMs);
  const medianMs = (some: readonly Write[]): number => median(some.map(({ fromMs, untilMs }) => untilMs - fromMs));
  return before.length === 0 || during.length === 0 ? undefined : medianMs(during) / medianMs(before);
}

/** The time from `healedMs` until the success after which no write failed or was held up. */
export function recoveryMs(writes: readonly Write[], healedMs: number): number {
  const after = writes.filter(({ untilMs }) => untilMs >= healedMs);
  const lastFailed = after.findLastIndex(({ isConfirmed }) => !isConfirmed);
  const lastSlow = after.findLastIndex(({ fromMs, untilMs }) => untilMs - fromMs > calmMs);
  const success = after[Math.max(lastFailed + 1, lastSlow)] ?? after.at(-1);
  return (success?.untilMs ?? healedMs) - healedMs;
}
