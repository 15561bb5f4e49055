import { readField } from '../../../base/errors.ts';
import type { Given } from '../../../config/field.ts';
import { boolean, callback, code, count } from '../../../config/kinds.ts';
import { methodOptions, signal } from '../../../config/method-options.ts';
import { startField, topicsField } from '../options.ts';

/** Records that a reader will not get. */
export interface StreamGap {
  /**
   * `from` is the first missing sequence, and `to` the first one after the gap. Both are equal if events were missed
   * before they had a sequence.
   */
  readonly from: number;
  readonly to: number;
  /**
   * `removed`: retention deleted the records. `damaged`: they are corrupt on disk. `not-recorded`: the leader was down,
   * or too slow, while events were published. `merged`: the reader resumes from a position that it reached on the other
   * side of a network partition, and these sequences have other records now.
   */
  readonly reason: 'removed' | 'damaged' | 'not-recorded' | 'merged';
  /** In a stream with partitions: the partition in which the records are missing. */
  readonly partition?: number;
  /** For `not-recorded`: the time in which events may be missing. It can begin earlier than the real gap. */
  readonly sinceMs?: number;
  readonly untilMs?: number;
}

/** The last event that a reader has got. */
export interface LastEvent {
  readonly sequence: number;
  readonly timeMs: number;
}

/** The options of `stream.read`. */
export const readOptions = methodOptions({
  /** Where reading begins. @defaultValue 'start' */
  from: startField,
  /**
   * Instead of `from`: resumes after this event. Its sequence may belong to another record by now, after a backup was
   * restored or the sides of a network partition were merged. A gap with the reason `merged` is then reported first.
   */
  after: code<LastEvent>('an event, or its sequence and timeMs', isLastEvent),
  /** Only this partition, from 0. A stream with partitions needs it for `after` and for a sequence in `from`. @defaultValue all */
  partition: count({ min: 0 }),
  /** Only events on these patterns. @defaultValue all */
  topics: topicsField,
  /** Ends with the last record that is there when reading begins, instead of waiting for more. */
  untilNow: boolean({ defaultValue: false }),
  /** Called where records are missing. Without it, each gap is a warning in the log. */
  onGap: callback<(gap: StreamGap) => void>(),
  /** Ends the reading. */
  signal: signal(),
});

/** Options of `read`. */
export interface ReadOptions extends Given<typeof readOptions> {}

function isLastEvent(value: unknown): boolean {
  const sequence = readField(value, 'sequence');
  return Number.isSafeInteger(sequence) && Number(sequence) >= 1 && Number.isFinite(readField(value, 'timeMs'));
}
