import { readField } from '../errors.ts';
import { isTransient } from '../failures.ts';

/**
 * Grace period after a node starts. Nodes that start together wait for each other, and during this period such a wait
 * causes no warning.
 */
export const startGraceMs = 15_000;

/**
 * Whether an error may only mean that other nodes are still starting. The caller must retry, so that a persistent error
 * still gets its warning.
 */
export function isStartWait(error: unknown, sinceStartMs: number): boolean {
  const code = readField(error, 'code');
  return sinceStartMs < startGraceMs && (isTransient(error) || code === 'not-found' || code === 'conflict');
}
