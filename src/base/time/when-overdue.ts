import { after, type CancelTimer, type Clock, type MonotonicMs } from '../clock.ts';

/**
 * Calls `onOverdue` once when the response of a peer is overdue at `at`, unless the timer is cancelled first. Bytes
 * that have already arrived are read before that. If this process was blocked, responses may still be unread, so the
 * peer gets as much extra time as the timer was late.
 */
export function whenOverdue(clock: Clock, at: MonotonicMs, onOverdue: () => void): CancelTimer {
  let isCancelled = false;
  const finish = (): void => {
    if (!isCancelled) onOverdue();
  };
  const afterTurn = (): void => clock.afterTurn(finish);
  let cancel = clock.setTimer(at, () => {
    const now = clock.now();
    if (now - at < blockedMs) afterTurn();
    else cancel = clock.setTimer(after(now, Math.min(now - at, extraTimeMaxMs)), afterTurn);
  });
  return () => {
    isCancelled = true;
    cancel();
  };
}

/** A timer that is later than this shows that the process was blocked. */
const blockedMs = 100;
const extraTimeMaxMs = 10_000;
