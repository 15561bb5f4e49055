/** During a grace period, a log hides the records that its new limits would delete. A `Log` that a program implements never hides any. */
import type { Log, LogReader } from './log.js';

/** Sequence of the oldest record that a log retains. The records from there to `first` are hidden. */
export function firstRetainedOf(log: Log): number {
  return log.keptFrom ?? log.first;
}

/** Like `Log.read`, but includes the hidden records. */
export function readRetained(log: Log, from: number): LogReader {
  return log.readKept?.(from) ?? log.read(from);
}
