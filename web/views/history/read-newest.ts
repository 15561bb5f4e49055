import type { Span } from '../../ui/chart-lines.ts';

/** Fetches the oldest page of a time span. `next` is set if the span has more items. */
type ReadPage<Item> = (span: Span) => Promise<{ readonly items: readonly Item[]; readonly next?: string }>;

/**
 * Returns the last `count` stored readings or events of a time range, oldest first. The history API pages only forward
 * from the oldest item, so a range with more than one page is split recursively, and the later part is read first.
 */
export async function readNewest<Item extends { readonly timeMs: number }>(
  read: ReadPage<Item>,
  { fromMs, toMs }: Span,
  count: number,
  isOutermostCall = true,
): Promise<readonly Item[]> {
  const { items, next } = await read({ fromMs, toMs });
  const [firstMs = fromMs, lastMs = fromMs] = [items[0]?.timeMs, items.at(-1)?.timeMs];
  // Stop if the page has all items of the range, or if the range is too short to be split.
  if (next === undefined || toMs - firstMs <= 1) return items.slice(-count);
  // Ranges are normally split in the middle. The outermost call takes a shortcut: a full page has covered the time from
  // `firstMs` to `lastMs`, so if the device reports at a steady rate, a later part of half that length fits in one
  // page.
  const splitMs = Math.max(
    Math.ceil((firstMs + toMs) / 2),
    isOutermostCall ? toMs - Math.ceil((lastMs - firstMs + 1) / 2) : 0,
  );
  const later = await readNewest(read, { fromMs: splitMs, toMs }, count, false);
  if (later.length >= count) return later;
  return [...(await readNewest(read, { fromMs: firstMs, toMs: splitMs }, count - later.length, false)), ...later];
}
