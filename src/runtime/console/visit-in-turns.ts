import { after, type Clock } from '../../core/clock.js';

const turnMs = 0.5;
/** Items between two looks at the clock. */
const stepSize = 16;

/** Visits many items, and lets the node do other work after each half millisecond. It begins in a turn of its own. */
export async function visitInTurns<T>(clock: Clock, items: Iterable<T>, visit: (item: T) => void): Promise<void> {
  let pauseAt = clock.now();
  let count = 0;
  for (const item of items) {
    if (count % stepSize === 0 && clock.now() >= pauseAt) {
      await new Promise<void>((resolve) => clock.afterTurn(resolve));
      pauseAt = after(clock.now(), turnMs);
    }
    count += 1;
    visit(item);
  }
}
