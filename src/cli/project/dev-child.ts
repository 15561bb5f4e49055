import { isSupervised } from '../../io/transport/socket-listening.js';

/** `scalebus dev` sets this variable for the processes that it starts. */
export const devChildVariable = 'SCALEBUS_DEV_CHILD';

/** Time that such a process has to stop in order. */
export const devStopMaxMs = 30_000;

/** Says whether `scalebus dev` has started this process. */
export function isDevChild(): boolean {
  return process.env[devChildVariable] !== undefined && process.send !== undefined && !isSupervised();
}

/** Calls `stop` when `scalebus dev` closes its channel to this process. The system also closes it when that command is killed. */
export function followDev(stop: () => void): void {
  if (process.connected) process.once('disconnect', stop);
  else stop();
}
