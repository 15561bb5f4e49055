import { isSupervised } from '../../io/transport/socket-listening.ts';

/** The variable in which `scalebus dev` passes its process id to the processes that it starts. */
export const devChildVariable = 'SCALEBUS_DEV_CHILD';

/** Time that a child of `scalebus dev` has to shut down gracefully. */
export const devStopMaxMs = 30_000;

/** True if `scalebus dev` has started this process. */
export function isDevChild(): boolean {
  return process.env[devChildVariable] !== undefined && process.send !== undefined && !isSupervised();
}

/**
 * Calls `stop` when `scalebus dev` closes its channel to this process. The system also closes it when that command is
 * killed.
 */
export function onDevDisconnect(stop: () => void): void {
  if (process.connected) process.once('disconnect', stop);
  else stop();
}

/**
 * Kills this process `graceMs` after `scalebus dev` has exited. A worker thread does it, because an endless loop in a
 * project's code blocks all timers of the main thread.
 */
export function killAfterDevExits(graceMs: number): void {
  const { Worker } = process.getBuiltinModule('node:worker_threads');
  const workerData = { devPid: Number(process.env[devChildVariable]), graceMs };
  new Worker(watchdogSource, { eval: true, execArgv: [], workerData }).unref();
}

/**
 * Source of the watchdog thread. It detects the exit of the parent by a change of `ppid`. On Windows `ppid` does not
 * change, but the system ends the child itself.
 */
const watchdogSource = `
const { devPid, graceMs } = process.getBuiltinModule('node:worker_threads').workerData;
const watch = setInterval(() => {
  if (process.ppid === devPid) return;
  clearInterval(watch);
  setTimeout(() => process.kill(process.pid, 'SIGKILL'), graceMs);
}, 500);
`;
