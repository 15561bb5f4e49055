import { after, type CancelTimer, type Clock } from '../clock.ts';

/**
 * Calls `run` periodically until the timer is cancelled, which `run` itself may do. Calls missed while the process was
 * blocked are skipped.
 */
export function every(clock: Clock, periodMs: number, run: () => void): CancelTimer {
  const schedule = (): CancelTimer =>
    clock.setTimer(after(clock.now(), periodMs), () => {
      cancel = schedule();
      run();
    });
  let cancel = schedule();
  return () => cancel();
}
