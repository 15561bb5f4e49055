/**
 * Helpers that let a long asynchronous loop give way to other events, so that the node stays responsive. A turn is one
 * iteration of the event loop.
 */
import { SliceQueue } from './slices.ts';
import { nextTurn } from './waiting.ts';
import { after, type Clock } from '../clock.ts';

/** How long items are visited before the loop yields. */
const turnMs = 0.5;
/** Number of items between two reads of the clock. */
const itemsPerClockRead = 16;

/** Calls `visit` for each item, over several turns of the event loop if that takes long. */
export type VisitInTurns = <T>(items: Iterable<T>, visit: (item: T) => void) => Promise<void>;

/** Visits many items, and yields to the event loop every half millisecond. It starts in a new turn. */
export function visitInTurns<T>(clock: Clock, items: Iterable<T>, visit: (item: T) => void): Promise<void> {
  return shareTurns(clock)(items, visit);
}

/**
 * Creates a `visitInTurns` for many short lists. The lists share one time budget, so a list does not wait for a new
 * turn if the budget is not used up. That matters on a busy node, which has few turns per second.
 */
export function shareTurns(clock: Clock): VisitInTurns {
  let pauseAt = clock.now();
  let count = 0;
  return async (items, visit) => {
    for (const item of items) {
      if (count % itemsPerClockRead === 0 && clock.now() >= pauseAt) {
        await nextTurn(clock);
        pauseAt = after(clock.now(), turnMs);
      }
      count += 1;
      visit(item);
    }
  };
}

/**
 * Returns a function that a long loop awaits. It yields to the event loop every 10 ms, so that the node still handles
 * failure detection and events.
 */
export function createYield(clock: Clock): () => Promise<void> {
  let since = clock.now();
  return async () => {
    if (clock.now() - since < 10) return;
    await nextTurn(clock);
    since = clock.now();
  };
}

/**
 * Like `createYield`, for concurrent loops. They share one time slice and resume one at a time, so that many loops
 * block the event loop no longer than one.
 */
export function createSharedYield(clock: Clock, sliceMs = 10): () => Promise<void> {
  const queue = new SliceQueue(clock);
  let since = clock.now();
  return async () => {
    if (clock.now() - since < sliceMs) return;
    await queue.awaitTurn();
    since = clock.now();
  };
}
