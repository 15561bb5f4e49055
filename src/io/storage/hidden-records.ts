/**
 * Access to the hidden records of a log. When its retention limits are tightened, a log does not delete the excess
 * records immediately. During a grace period it only hides them: they stay on disk, but `first` and `read` skip them. A
 * `Log` that a program implements never hides any.
 */
import type { Log, LogReader } from './log.ts';

/** Sequence of the oldest record that a log retains. The records from there to `first` are hidden. */
export function firstRetainedOf(log: Log): number {
  return log.keptFrom ?? log.first;
}

/** Like `Log.read`, but includes the hidden records. */
export function readRetained(log: Log, from: number): LogReader {
  return log.readKept?.(from) ?? log.read(from);
}
