import { ClusterError, readField } from '../../../base/errors.ts';
import { bytesToText, textToBytes } from '../../../base/text.ts';
import type { BridgeCounters } from '../api/bridge-results.ts';
import type { PastForwards } from './past-forwards.ts';

/** A half-open range of sequences. */
export type Span = readonly [first: number, next: number];

/**
 * How much of a bridge's queue has been sent, so that a new sender can continue after a restart or failover. A record
 * is finished when it was delivered or dropped. Records finish out of order, because one key can be retried while
 * others continue.
 */
export interface SendProgress extends Pick<BridgeCounters, 'delivered' | 'dropped' | 'repeated'> {
  /** Every record before this sequence is finished, except those in `open`. */
  readonly position: number;
  /** The ranges before `position` that are not finished. */
  readonly open: readonly Span[];
  /** Records before this sequence count as sent at least once. */
  readonly sent: number;
  /**
   * Number of sequences that were lost when a corrupt log was truncated, after their records had been counted. New
   * records reuse those sequences, so the number of records that ever entered the queue is the last sequence plus this
   * number.
   */
  readonly cut: number;
}

/** The state that is stored with the queue of a bridge. See docs/reference/formats.md. */
export interface Progress extends SendProgress {
  /** The id of the queue's stream. */
  readonly queue: string;
  /** The id that distinguishes this bridge from the bridges of other clusters. */
  readonly origin: string;
  /** The node that stored this progress. */
  readonly node: string;
  readonly paused: boolean;
  /** The id of the dead-letter stream, and the first of its records that has not been replayed. */
  readonly replay: readonly [stream: string, sequence: number];
  /** Earlier versions of the bridge's forwards, the items of its file that select events. */
  readonly past: readonly PastForwards[];
  /**
   * The stored form of the `ConnectorState`: work that the connector, the code for one kind of server, still has to do
   * for messages that it has confirmed. "End" is the stored name for a connector.
   */
  readonly endState?: unknown;
  /** The value of `delivered` when `endState` was stored. */
  readonly endStateAt?: number | undefined;
}

/** The progress of a new queue. */
export const initialProgress: Progress = {
  queue: '',
  origin: '',
  node: '',
  paused: false,
  replay: ['', 1],
  past: [],
  position: 1,
  open: [],
  sent: 1,
  cut: 0,
  delivered: 0,
  repeated: 0,
  dropped: { refused: 0, 'too-large': 0, attempts: 0, mapping: 0, 'queue-limit': 0, damaged: 0 },
};

/** Encodes the progress for storage. */
export function progressToBytes(progress: Progress): Uint8Array {
  return textToBytes(JSON.stringify({ version: 1, ...progress }));
}

/** Decodes stored progress. Throws `incompatible` for an unknown version. */
export function bytesToProgress(bytes: Uint8Array): Progress {
  const stored: unknown = JSON.parse(bytesToText(bytes));
  // Progress from before records had fingerprints has no `past`.
  if (isProgress(stored)) return { ...stored, past: stored.past ?? [] };
  throw new ClusterError('incompatible', 'a newer release has stored the position of this bridge: upgrade this node');
}

/** True if a release before 0.4.0, which preserves `endState` without using it, has delivered messages since. */
export function isEndStateOutdated({ endStateAt, delivered }: Progress): boolean {
  return endStateAt !== delivered;
}

function isProgress(value: unknown): value is Omit<Progress, 'past'> & Partial<Progress> {
  return readField(value, 'version') === 1;
}

/**
 * Adjusts the progress to a log that was truncated at `end`. New records reuse the lost sequences, and must not count
 * as finished.
 */
export function fitProgress(progress: Progress, end: number): Progress {
  const { position, dropped, cut, sent } = progress;
  if (position <= end) return progress;
  const open = progress.open
    .filter(([first]) => first < end)
    .map(([first, next]): Span => [first, Math.min(next, end)]);
  const damaged = dropped.damaged + countSpans(progress.open) - countSpans(open);
  return {
    ...progress,
    open,
    position: end,
    sent: Math.min(sent, end),
    cut: cut + position - end,
    dropped: { ...dropped, damaged },
  };
}

/** Returns the total number of sequences in the spans. */
export function countSpans(spans: readonly Span[]): number {
  return spans.reduce((sum, [first, next]) => sum + next - first, 0);
}
