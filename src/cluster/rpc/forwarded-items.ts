export interface ForwardOptions<Item, Result> {
  readonly map: (item: Item) => Result;
  /** Says whether an error of the source is an ordinary end. @defaultValue never */
  readonly isEnd?: () => boolean;
}

/** Maps the items of an async iterable. Unlike a generator, it closes the source even if nothing has been read yet. */
export class ForwardedItems<Item, Result> implements AsyncIterableIterator<Result, undefined> {
  readonly #items: AsyncIterator<Item>;
  readonly #options: ForwardOptions<Item, Result>;

  constructor(items: AsyncIterable<Item>, options: ForwardOptions<Item, Result>) {
    this.#items = items[Symbol.asyncIterator]();
    this.#options = options;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  async next(): Promise<IteratorResult<Result, undefined>> {
    try {
      const result = await this.#items.next();
      return result.done === true ? doneResult : { done: false, value: this.#options.map(result.value) };
    } catch (error) {
      if (this.#options.isEnd?.() === true) return doneResult;
      throw error;
    }
  }

  async return(): Promise<IteratorResult<Result, undefined>> {
    await this.#items.return?.();
    return doneResult;
  }
}

const doneResult = { done: true, value: undefined } as const;
