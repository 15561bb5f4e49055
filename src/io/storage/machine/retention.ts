import { lagMsMax } from '../../../base/time/clock-check.js';
import type { LogRetention } from '../log.js';

/** What retention needs to know of a segment. */
export interface KeptSegment {
  readonly first: number;
  readonly bytes: number;
  /** Time of its newest record, or a little later; `undefined` while unknown. */
  readonly newestMs: number | undefined;
}

/** What retention decides about. */
export interface RetentionState {
  /** Oldest first; the last one is being written. Its file stays, even if its records are too old. */
  readonly segments: readonly KeptSegment[];
  readonly first: number;
  readonly next: number;
  /** The first sequence that a hold needs; infinity without one. */
  readonly heldFrom: number;
  readonly nowMs: number;
}

/** Returns the sequence before which records may be deleted now. */
export function retainedFrom(limits: LogRetention, state: RetentionState): number {
  const { first, next, heldFrom } = state;
  let from = first;
  if (limits.records !== undefined) from = Math.max(from, next - limits.records);
  if (limits.bytes !== undefined) from = Math.max(from, fittingFrom(limits.bytes, state));
  if (limits.ageMs !== undefined) from = Math.max(from, youngFrom(state.nowMs - limits.ageMs, state));
  from = Math.min(from, Math.max(first, heldFrom));
  const isHard = limits.whenFull === 'drop-oldest' && limits.bytesMax !== undefined;
  return isHard ? Math.max(from, fittingFrom(limits.bytesMax ?? 0, state)) : from;
}

/** The first sequence of the newest segments that fit together. The last one counts, but stays. */
function fittingFrom(bytesMax: number, state: RetentionState): number {
  const { segments } = state;
  let bytes = 0;
  for (let index = segments.length - 1; index >= 0; index -= 1) {
    bytes += segments[index]?.bytes ?? 0;
    if (bytes > bytesMax) return segments[Math.min(index + 1, segments.length - 1)]?.first ?? state.first;
  }
  return state.first;
}

/** The first sequence behind the segments whose newest record is older. */
function youngFrom(oldestMs: number, state: RetentionState): number {
  const { segments, nowMs } = state;
  let from = state.first;
  for (const [index, { newestMs }] of segments.entries()) {
    // A time far in the future comes from a wrong clock. Its segment is still older than the next one with another time.
    if (newestMs !== undefined && newestMs > nowMs + lagMsMax) continue;
    if (newestMs === undefined || newestMs >= oldestMs) break;
    from = segments[index + 1]?.first ?? state.next;
  }
  return from;
}
