import { after, type CancelTimer, type Clock, type MonotonicMs } from '../clock.js';

/**
 * Calls `judge` once when an answer of a peer is overdue at `at`, unless it was cancelled before. Bytes that have already arrived are read
 * first. If this process was blocked, the answers of all peers may still wait to be read, so the peer gets as much additional time.
 */
export function whenOverdue(clock: Clock, at: MonotonicMs, judge: () => void): CancelTimer {
  let isCancelled = false;
  const finish = (): void => {
    if (!isCancelled) judge();
  };
  const afterTurn = (): void => clock.afterTurn(finish);
  let cancel = clock.setTimer(at, () => {
    const now = clock.now();
    if (now - at < blockedMs) afterTurn();
    else cancel = clock.setTimer(after(now, Math.min(now - at, additionalMaxMs)), afterTurn);
  });
  return () => {
    isCancelled = true;
    cancel();
  };
}

/** A timer that is later than this shows that the process was blocked. */
const blockedMs = 100;
const additionalMaxMs = 10_000;
