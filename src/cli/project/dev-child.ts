import { isSupervised } from '../../io/transport/socket-listening.js';

/** `scalebus dev` gives its process id in this variable to the processes that it starts. */
export const devChildVariable = 'SCALEBUS_DEV_CHILD';

/** Time that such a process has to shut down gracefully. */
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

/** Kills this process `graceMs` after `scalebus dev` has ended. A thread does it, because an endless loop in the code of a project blocks all timers. */
export function endAfterDev(graceMs: number): void {
  const { Worker } = process.getBuiltinModule('node:worker_threads');
  const workerData = { devPid: Number(process.env[devChildVariable]), graceMs };
  new Worker(watchDev, { eval: true, execArgv: [], workerData }).unref();
}

/** A process whose parent has ended gets another one. Windows keeps the number, and ends the process itself. */
const watchDev = `
const { devPid, graceMs } = process.getBuiltinModule('node:worker_threads').workerData;
const watch = setInterval(() => {
  if (process.ppid === devPid) return;
  clearInterval(watch);
  setTimeout(() => process.kill(process.pid, 'SIGKILL'), graceMs);
}, 500);
`;
