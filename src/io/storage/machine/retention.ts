import { timestampSkewMsMax } from '../../../base/time/clock-check.ts';
import type { LogRetention } from '../log.ts';

/**
 * The properties of a segment, one file of a log, that retention depends on. `first` is the sequence of its first
 * record.
 */
export interface RetentionSegment {
  readonly first: number;
  readonly bytes: number;
  /** Time of the segment's newest record, or slightly later. `undefined` while unknown. */
  readonly newestMs: number | undefined;
}

/** The state of a log to which retention limits are applied. */
export interface RetentionState {
  /** The segments, oldest first. The last one is being written, so its file stays even if its records have expired. */
  readonly segments: readonly RetentionSegment[];
  readonly first: number;
  readonly next: number;
  /**
   * The lowest sequence that a user of the log has protected from deletion with `Log.hold`, or `Infinity` if there is
   * none.
   */
  readonly heldFrom: number;
  readonly nowMs: number;
}

/**
 * Applies a log's limits of count, size and age, and returns the sequence before which records may be deleted now.
 * Records from `heldFrom` on are exempt, except from `bytesMax` with `drop-oldest`.
 */
export function retainedFrom(limits: LogRetention, state: RetentionState): number {
  const { first, next, heldFrom } = state;
  let from = first;
  if (limits.records !== undefined) from = Math.max(from, next - limits.records);
  if (limits.bytes !== undefined) from = Math.max(from, firstWithinBytes(limits.bytes, state));
  if (limits.ageMs !== undefined) from = Math.max(from, firstUnexpired(state.nowMs - limits.ageMs, state));
  from = Math.min(from, Math.max(first, heldFrom));
  const dropsHeldRecords = limits.whenFull === 'drop-oldest' && limits.bytesMax !== undefined;
  return dropsHeldRecords ? Math.max(from, firstWithinBytes(limits.bytesMax ?? 0, state)) : from;
}

/**
 * Returns the first sequence of the newest segments that together fit into `bytesMax`. The last segment counts toward
 * the limit, but is always retained.
 */
function firstWithinBytes(bytesMax: number, state: RetentionState): number {
  const { segments } = state;
  let bytes = 0;
  for (let index = segments.length - 1; index >= 0; index -= 1) {
    bytes += segments[index]?.bytes ?? 0;
    if (bytes > bytesMax) return segments[Math.min(index + 1, segments.length - 1)]?.first ?? state.first;
  }
  return state.first;
}

/** Returns the first sequence after the segments whose newest record is older than `oldestMs`. */
function firstUnexpired(oldestMs: number, state: RetentionState): number {
  const { segments, nowMs } = state;
  let from = state.first;
  for (const [index, { newestMs }] of segments.entries()) {
    // A time far in the future comes from a wrong clock. Skip it: the segment expires along with the next one that has
    // a plausible time.
    if (newestMs !== undefined && newestMs > nowMs + timestampSkewMsMax) continue;
    if (newestMs === undefined || newestMs >= oldestMs) break;
    from = segments[index + 1]?.first ?? state.next;
  }
  return from;
}
