/** How `MergedIterator` treats the items that it has taken from its sources. */
export interface MergeRules<Item> {
  /**
   * If set, each step waits for all sources and yields the item with the lowest rank. Otherwise items are yielded as
   * they arrive.
   */
  readonly rankOf?: ((item: Item) => number) | undefined;
  /**
   * Called when an item is buffered. The returned function is called when it leaves the buffer, with `isTaken` false if
   * the iterator was closed or paused first.
   */
  readonly hold?: (item: Item) => (isTaken: boolean) => Promise<void> | undefined;
}

interface BufferedItem<Item> {
  readonly item: Item;
  readonly source: AsyncIterator<Item>;
  readonly release: ((isTaken: boolean) => Promise<void> | undefined) | undefined;
}

/**
 * Merges several iterators, preserving the order of each, so that the partitions of a stream can be read or consumed as
 * one. It buffers at most one item per source, and ends with the first error. A consumer uses `hold` to keep a buffered
 * event from timing out, and to hand it back if the program never takes it.
 */
export class MergedIterator<Item> implements AsyncIterator<Item, undefined> {
  readonly #sources: readonly AsyncIterator<Item>[];
  readonly #rules: MergeRules<Item>;
  /** The sources that have no buffered item and no `next` in progress. */
  readonly #idleSources: AsyncIterator<Item>[];
  readonly #buffer: BufferedItem<Item>[] = [];
  /** Number of sources with a `next` or a release in progress. */
  #pendingCount = 0;
  #failure: { readonly error: unknown } | undefined;
  #isClosed = false;
  #isPaused = false;
  #wake: (() => void) | undefined;

  constructor(sources: readonly AsyncIterator<Item>[], rules: MergeRules<Item>) {
    this.#sources = sources;
    this.#rules = rules;
    this.#idleSources = [...sources];
  }

  async next(): Promise<IteratorResult<Item, undefined>> {
    this.#isPaused = false;
    for (const source of this.#idleSources.splice(0)) void this.#pull(source);
    while (this.#mustWait) await new Promise<void>((resolve) => (this.#wake = resolve));
    const failure = this.#isClosed ? undefined : this.#failure;
    if (failure !== undefined) {
      await this.return();
      throw failure.error;
    }
    const first = this.#buffer.shift();
    if (first === undefined) return { done: true, value: undefined };
    void first.release?.(true);
    this.#idleSources.push(first.source);
    return { done: false, value: first.item };
  }

  async return(): Promise<IteratorResult<Item, undefined>> {
    this.#isClosed = true;
    this.#idleSources.length = 0;
    this.#wake?.();
    await Promise.all(this.#buffer.splice(0).map(async ({ release }) => release?.(false)));
    await Promise.all(this.#sources.map(async (source) => source.return?.()));
    return { done: true, value: undefined };
  }

  /** Releases the buffered items as not taken. Their sources are read again at the next step. */
  pause(): void {
    this.#isPaused = true;
    for (const buffered of this.#buffer.splice(0)) void this.#giveBack(buffered);
  }

  /**
   * Releases an item as not taken, and only then requests the next one from its source. The order matters for a stream
   * consumer: when it hands an event back, the leader cancels its pending requests for events, so a request made before
   * that would never be answered.
   */
  async #giveBack({ source, release }: BufferedItem<Item>): Promise<void> {
    this.#pendingCount += 1;
    await release?.(false);
    this.#pendingCount -= 1;
    if (this.#isPaused) this.#idleSources.push(source);
    else await this.#pull(source);
  }

  get #mustWait(): boolean {
    if (this.#isClosed || this.#failure !== undefined || this.#pendingCount === 0) return false;
    return this.#buffer.length === 0 || this.#rules.rankOf !== undefined;
  }

  async #pull(source: AsyncIterator<Item>): Promise<void> {
    this.#pendingCount += 1;
    try {
      const next = await source.next();
      if (next.done !== true) this.#addToBuffer({ item: next.value, source, release: this.#rules.hold?.(next.value) });
    } catch (error) {
      this.#failure ??= { error };
    }
    this.#pendingCount -= 1;
    this.#wake?.();
  }

  #addToBuffer(buffered: BufferedItem<Item>): void {
    if (this.#isClosed) {
      void buffered.release?.(false);
      return;
    }
    const { rankOf } = this.#rules;
    const at = rankOf === undefined ? -1 : this.#buffer.findIndex(({ item }) => rankOf(item) > rankOf(buffered.item));
    this.#buffer.splice(at === -1 ? this.#buffer.length : at, 0, buffered);
  }
}
