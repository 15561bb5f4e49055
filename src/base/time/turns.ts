import { SliceQueue } from './slices.js';
import { nextTurn } from './waiting.js';
import { after, type Clock } from '../clock.js';

const turnMs = 0.5;
/** Items between two looks at the clock. */
const stepSize = 16;

/** Calls `visit` for each item, over several turns of the event loop if that takes long. */
export type VisitInTurns = <T>(items: Iterable<T>, visit: (item: T) => void) => Promise<void>;

/** Visits many items, and lets the node do other work after each half millisecond. It begins in a turn of its own. */
export function visitInTurns<T>(clock: Clock, items: Iterable<T>, visit: (item: T) => void): Promise<void> {
  return shareTurns(clock)(items, visit);
}

/** The same for many short lists. They share their turns, because a busy node has few turns in a second. */
export function shareTurns(clock: Clock): VisitInTurns {
  let pauseAt = clock.now();
  let count = 0;
  return async (items, visit) => {
    for (const item of items) {
      if (count % stepSize === 0 && clock.now() >= pauseAt) {
        await nextTurn(clock);
        pauseAt = after(clock.now(), turnMs);
      }
      count += 1;
      visit(item);
    }
  };
}

/** Lets a long loop pause every 10 ms, so that the node still answers probes and events. */
export function createYield(clock: Clock): () => Promise<void> {
  let since = clock.now();
  return async () => {
    if (clock.now() - since < 10) return;
    await nextTurn(clock);
    since = clock.now();
  };
}

/** The same for loops that run side by side. They share the 10 ms, and go on one at a time, so that many hold the node no longer than one. */
export function createSharedYield(clock: Clock, sliceMs = 10): () => Promise<void> {
  const queue = new SliceQueue(clock);
  let since = clock.now();
  return async () => {
    if (clock.now() - since < sliceMs) return;
    await queue.awaitTurn();
    since = clock.now();
  };
}
