import { Backlog } from '../../base/backlog.ts';
import type { Clock } from '../../base/clock.ts';
import { SliceQueue } from '../../base/time/slices.ts';

/** Largest WebSocket message that is handled immediately. A longer one is deferred. */
export const shortMessageBytesMax = 65_536;
/** Maximum queued bytes per user. They are held outside the heap. */
const waitingBytesMax = 268_435_456;
/** Overhead that is counted for each queued message, in addition to its length. */
const entryBytes = 4096;

/** Handles the long or costly messages of all WebSocket clients in order, one in each turn of the event loop. */
export class DeferredMessages {
  readonly #queue: SliceQueue;
  readonly #backlog = new Backlog('too many long messages of this user wait to be read; send them more slowly');

  constructor(clock: Clock) {
    this.#queue = new SliceQueue(clock);
  }

  /** Queues `handle`, which MUST NOT throw. Throws `overloaded` if the user has too many bytes queued. */
  add(user: string, bytes: number, handle: () => void): void {
    const release = this.#backlog.add(user, bytes + entryBytes, waitingBytesMax);
    void this.#queue.awaitTurn().then(handle).finally(release);
  }
}
