import { after, type CancelTimer, type Clock } from '../clock.js';

/** Calls `run` after each period, until it is cancelled, which `run` itself may do. Calls that a blocked process has missed are not made up for. */
export function every(clock: Clock, periodMs: number, run: () => void): CancelTimer {
  const plan = (): CancelTimer =>
    clock.setTimer(after(clock.now(), periodMs), () => {
      cancel = plan();
      run();
    });
  let cancel = plan();
  return () => cancel();
}
