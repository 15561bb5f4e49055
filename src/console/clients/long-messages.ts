import { Backlog } from '../../base/backlog.js';
import type { Clock } from '../../base/clock.js';
import { type Sliced, SliceQueue } from '../../base/time/slices.js';
import { LongValues } from './long-values.js';

/** A longer message of a WebSocket client waits for its turn. */
export const shortMessageBytesMax = 65_536;
/** The bytes of one user that may wait. They lie outside the heap. */
const waitingBytesMax = 268_435_456;
/** What a waiting message costs besides its bytes. */
const entryBytes = 4096;

/** Reads the long messages of all WebSocket clients, one at a time and in their order. */
export class LongMessages {
  /** For the other direction. */
  readonly values: LongValues;
  readonly #queue: SliceQueue;
  readonly #backlog = new Backlog('too many long messages of this user wait to be read; send them more slowly');

  constructor(clock: Clock) {
    this.values = new LongValues(clock);
    this.#queue = new SliceQueue(clock);
  }

  /** Throws `overloaded` if the user has too much waiting. The work MUST NOT throw. */
  add(user: string, bytes: number, work: Sliced<void>): void {
    this.#queue.add(releaseAfter(work, this.#backlog.add(user, bytes + entryBytes, waitingBytesMax)));
  }
}

function* releaseAfter(work: Sliced<void>, release: () => void): Sliced<void> {
  yield* work;
  release();
}
