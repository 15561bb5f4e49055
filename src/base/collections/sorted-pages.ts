/**
 * Paginates a sorted list whose items are spread over several sources, such as the devices of all nodes. Each source
 * returns its own page after the same key, and these pages are merged into one.
 */

/** One page of items from one source, sorted by key. */
export interface SortedPage<T> {
  readonly items: readonly T[];
  /** The source was read up to this key, and may have more. `undefined` if it has no more. */
  readonly next?: string | undefined;
}

/**
 * Merges pages that begin after the same key, and removes duplicate keys. The result ends at the smallest `next` of the
 * pages, or after `limit` items.
 */
export function mergePages<T>(
  pages: readonly SortedPage<T>[],
  keyOf: (item: T) => string,
  limit: number = Infinity,
): SortedPage<T> {
  // Beyond the smallest `next`, one source has not been read yet, so the merged list could have gaps there.
  let end: string | undefined;
  for (const { next } of pages) if (next !== undefined && (end === undefined || next < end)) end = next;
  const byKey = new Map<string, T>();
  for (const { items } of pages) {
    for (const item of items) if (end === undefined || keyOf(item) <= end) byKey.set(keyOf(item), item);
  }
  const sorted = [...byKey].toSorted(([one], [other]) => (one < other ? -1 : 1));
  return {
    items: sorted.slice(0, limit).map(([, item]) => item),
    next: sorted.length > limit ? sorted[limit - 1]?.[0] : end,
  };
}

/**
 * Merges the keys after `first` of several sorted sources. `read` returns the next `count` keys of a source, so each
 * step reads only a few keys from each.
 */
export function* mergeKeys<Source>(
  sources: readonly Source[],
  first: string,
  read: (source: Source, after: string, count: number) => readonly string[],
): Generator<readonly [key: string, source: Source], void> {
  for (let after: string | undefined = first; after !== undefined;) {
    const start: string = after;
    const pages = sources.map((source) => {
      const keys = read(source, start, keysPerStep);
      return { items: keys.map((key) => [key, source] as const), next: keys[keysPerStep - 1] };
    });
    const { items, next } = mergePages(pages, ([key]) => key);
    yield* items;
    after = next;
  }
}

const keysPerStep = 8;
