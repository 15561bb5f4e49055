/**
 * Gives the errors of RPC calls a useful stack. An error that is created for a received frame or a timer shows only
 * library code. These functions replace its stack with the called method and the program's functions that await the
 * call.
 */
import type { ClusterError } from '../../../base/errors.ts';
import { toFrames } from '../../../base/handler-bugs.ts';
import type { ClientMethod } from './calling-context.ts';

/** Replaces the stack of `error` with one frame that names the called method. */
export function nameCall(error: ClusterError, method: ClientMethod): void {
  replaceStack(error, toFrameLabel(method), []);
}

/** Rejects with `error`, whose stack then names the called method and the functions that await the call. */
export function rejectAtCaller(method: ClientMethod, error: ClusterError): Promise<never> {
  return rejectAt(toFrameLabel(method), error);
}

/**
 * Rejects with `error`, whose stack then names `frameLabel` and the functions that await the call. V8 finds those
 * functions by following the promises that wait for this one, so no stack has to be captured when a call begins.
 */
export async function rejectAt(frameLabel: string, error: ClusterError): Promise<never> {
  // The promise of the call is resolved with this function's promise, and subscribes to it only one microtask later.
  // Wait for that, or V8 would find no awaiting functions.
  await Promise.resolve();
  await Promise.resolve();
  const { stack } = new Error('the awaiting functions');
  // A program's own `Error.prepareStackTrace` may return anything.
  const frames = typeof stack === 'string' ? toFrames(stack).filter((frame) => frame.startsWith('    at async ')) : [];
  replaceStack(error, frameLabel, frames);
  throw error;
}

function toFrameLabel({ service, name }: ClientMethod): string {
  return `${service}.${name} (call of a service)`;
}

/** Replaces the frames of the stack. The message is unchanged, because clients get it. */
function replaceStack(error: ClusterError, frameLabel: string, frames: readonly string[]): void {
  error.stack = [`${error.name}: ${error.message}`, `    at ${frameLabel}`, ...frames].join('\n');
}
