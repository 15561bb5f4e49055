import { ClusterError, readField } from '../../../base/errors.js';
import { bytesToText, textToBytes } from '../../../base/text.js';
import type { BridgeCounters } from '../api/bridge-results.js';
import type { PastForwards } from './past-forwards.js';

/** Sequences from the first number to before the second one. */
export type Span = readonly [first: number, next: number];

/** How far a queue is sent. */
export interface SendProgress extends Pick<BridgeCounters, 'delivered' | 'dropped' | 'repeated'> {
  /** Every record before it is finished, except those in `open`. */
  readonly position: number;
  readonly open: readonly Span[];
  /** Records before it were sent at least once. */
  readonly sent: number;
  /** Records that were counted, and that a damaged log has lost at its end. */
  readonly cut: number;
}

/** What is stored with a queue; see docs/reference/formats.md. */
export interface Progress extends SendProgress {
  /** The id of the queue's stream. */
  readonly queue: string;
  readonly origin: string;
  /** The node that has stored this. */
  readonly node: string;
  readonly paused: boolean;
  /** The first dead letter that was not replayed, and the id of its stream. */
  readonly replay: readonly [stream: string, sequence: number];
  /** Missing if an earlier release has made the progress. */
  readonly past?: readonly PastForwards[];
  /** See `EndState`. An earlier release keeps it as it is. */
  readonly endState?: unknown;
  /** `delivered` as it was when `endState` was stored. They differ if an earlier release has delivered messages since. */
  readonly endStateAt?: number | undefined;
}

/** The progress of a new queue. */
export const noProgress: Progress = {
  queue: '',
  origin: '',
  node: '',
  paused: false,
  replay: ['', 1],
  position: 1,
  open: [],
  sent: 1,
  cut: 0,
  delivered: 0,
  repeated: 0,
  dropped: { refused: 0, 'too-large': 0, attempts: 0, mapping: 0, 'queue-limit': 0, damaged: 0 },
};

/** The stored form. */
export function progressToBytes(progress: Progress): Uint8Array {
  return textToBytes(JSON.stringify({ version: 1, ...progress }));
}

/** Throws `incompatible` for another version. */
export function bytesToProgress(bytes: Uint8Array): Progress {
  const stored: unknown = JSON.parse(bytesToText(bytes));
  if (isProgress(stored)) return stored;
  throw new ClusterError('incompatible', 'a newer release has stored the position of this bridge: upgrade this node');
}

function isProgress(value: unknown): value is Progress {
  return readField(value, 'version') === 1;
}

/** Fits the progress to a log that has lost its end. New records get these sequences again, and must not count as finished. */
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

/** The number of sequences. */
export function countSpans(spans: readonly Span[]): number {
  return spans.reduce((sum, [first, next]) => sum + next - first, 0);
}
