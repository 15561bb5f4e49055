import type { RunningHandler } from '../api.ts';

/** Returns the result of `handle`, whose three ways to stop are all this function. */
export function toRunningHandler(stop: () => Promise<void>): RunningHandler {
  return Object.assign(() => stop(), { stop, [Symbol.asyncDispose]: stop });
}
