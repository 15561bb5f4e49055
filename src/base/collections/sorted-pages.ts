/** The next items of one source, in the order of their keys. */
export interface SortedPage<T> {
  readonly items: readonly T[];
  /** The source was read up to this key, and may have more. `undefined` if it has no more. */
  readonly next?: string | undefined;
}

/** Joins pages that begin after the same key. The result ends where the first source may have more, or with `limit` items. Each key comes once. */
export function mergePages<T>(
  pages: readonly SortedPage<T>[],
  keyOf: (item: T) => string,
  limit: number = Infinity,
): SortedPage<T> {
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

/** The keys of several sorted sources, in one order. `read` gives the next `count` keys of a source, so each step looks at a few keys of each. */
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
