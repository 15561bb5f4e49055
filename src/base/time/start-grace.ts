import { readField } from '../errors.js';
import { isTransient } from '../failures.js';

/** Nodes that start together wait for each other. For this time after a start, such a wait is no reason for a warning. */
export const startGraceMs = 15_000;

/** True if other nodes can cause this error only because they still start. The caller must try again, so that a lasting fault gets its warning. */
export function isStartWait(error: unknown, sinceStartMs: number): boolean {
  const code = readField(error, 'code');
  return sinceStartMs < startGraceMs && (isTransient(error) || code === 'not-found' || code === 'conflict');
}
