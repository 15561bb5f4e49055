import { ClusterError } from '../../../base/errors.ts';
import type { Window } from './history-database.ts';

const batchRowsMax = 2048;
/** Maximum number of rows with the same timestamp, which must fit into one batch. */
const sameTimeMax = 100_000;

/**
 * Reads a time range in batches, and never splits the items of one millisecond. After a full batch it queries a shorter
 * range, because some databases sort the whole range to return its first rows.
 */
export async function* readByTime<Item extends { readonly timeMs: number }>(
  range: Omit<Window, 'limit'>,
  read: (window: Window) => Promise<readonly Item[]>,
  limit: number = batchRowsMax,
): AsyncIterable<readonly Item[]> {
  for (let { fromMs } = range, spanMs = Infinity; fromMs < range.toMs;) {
    const toMs = Math.min(range.toMs, fromMs + spanMs);
    const items = await read({ fromMs, toMs, limit });
    const [firstMs = fromMs, lastMs = fromMs] = [items[0]?.timeMs, items.at(-1)?.timeMs];
    if (items.length < limit) {
      if (items.length > 0) yield items;
      [fromMs, spanMs] = [toMs, spanMs * 8];
    } else if (firstMs < lastMs) {
      // The limit may have cut off items of the last millisecond, so the next batch reads that millisecond again.
      yield items.filter(({ timeMs }) => timeMs < lastMs);
      [fromMs, spanMs] = [lastMs, 2 * (lastMs - firstMs)];
    } else {
      // The whole batch has one timestamp, so read that millisecond with a higher limit.
      const all = await read({ fromMs: lastMs, toMs: lastMs + 1, limit: sameTimeMax + 1 });
      if (all.length > sameTimeMax) {
        throw new ClusterError(
          'too-large',
          `more than ${sameTimeMax} rows have the time ${lastMs}: select fewer of them`,
        );
      }
      yield all;
      fromMs = lastMs + 1;
    }
  }
}
