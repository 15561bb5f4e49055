import type { ClusterError } from '../../../core/errors.js';
import { toFrames } from '../../../core/handler-bugs.js';
import type { ClientMethod } from './calling-context.js';

/** An error that was made for a frame or a timer has only our frames. This replaces them. The message stays, because clients get it. */
export function nameCall(error: ClusterError, { service, name }: ClientMethod, frames: readonly string[] = []): void {
  error.stack = [`${error.name}: ${error.message}`, `    at ${service}.${name} (call of a service)`, ...frames].join(
    '\n',
  );
}

/**
 * Rejects with `error`, whose stack then names the call and the functions that await it. V8 finds those by following the promises that
 * wait for this one, so a call that succeeds records nothing.
 */
export async function rejectAtCaller(method: ClientMethod, error: ClusterError): Promise<never> {
  // The promise of the call begins to wait for this one between these two microtasks.
  await Promise.resolve();
  await Promise.resolve();
  const { stack } = new Error('the awaiting functions');
  // A program's own `Error.prepareStackTrace` may return anything.
  const frames = typeof stack === 'string' ? toFrames(stack) : [];
  nameCall(
    error,
    method,
    frames.filter((frame) => frame.startsWith('    at async ')),
  );
  throw error;
}
