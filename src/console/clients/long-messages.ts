import { Backlog } from '../../base/backlog.ts';
import type { Clock } from '../../base/clock.ts';
import { type Sliced, SliceQueue } from '../../base/time/slices.ts';
import { LongValues } from './long-values.ts';

/** Largest WebSocket message that is parsed immediately. Longer ones are queued in `LongMessages`. */
export const shortMessageBytesMax = 65_536;
/** Maximum queued bytes per user. They are held outside the heap. */
const waitingBytesMax = 268_435_456;
/** Overhead that is counted for each queued message, in addition to its length. */
const entryBytes = 4096;

/**
 * Keeps a large message of one WebSocket client from blocking the node. `SocketConnection` queues the parsing of such a
 * message here, as a generator that yields to the event loop every few milliseconds. One instance serves all clients,
 * and handles their messages one at a time and in order.
 */
export class LongMessages {
  /** Serializes long outgoing values. */
  readonly values: LongValues;
  readonly #queue: SliceQueue;
  readonly #backlog = new Backlog('too many long messages of this user wait to be read; send them more slowly');

  constructor(clock: Clock) {
    this.values = new LongValues(clock);
    this.#queue = new SliceQueue(clock);
  }

  /** Queues `work`, which MUST NOT throw. Throws `overloaded` if the user has too many bytes queued. */
  add(user: string, bytes: number, work: Sliced<void>): void {
    this.#queue.add(releaseAfter(work, this.#backlog.add(user, bytes + entryBytes, waitingBytesMax)));
  }
}

function* releaseAfter(work: Sliced<void>, release: () => void): Sliced<void> {
  yield* work;
  release();
}
