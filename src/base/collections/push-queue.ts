import type { ClusterError } from '../errors.ts';

/** A reader that waits for the next item. */
interface PendingRead<T> {
  readonly resolve: (result: IteratorResult<T, undefined>) => void;
  readonly reject: (error: ClusterError) => void;
}

/**
 * Adapts a producer that pushes values to an async iterator with one reader. The queue is unbounded, so the producer
 * must limit its `size`. Items cannot be `undefined`.
 */
export class PushQueue<T extends {}> implements AsyncIterable<T>, AsyncIterator<T, undefined> {
  readonly #items: T[] = [];
  /** Called when the reader ends the iteration, for example by `break`, so that the producer can stop. */
  readonly #onReturn: () => void;
  #pendingRead: PendingRead<T> | undefined;
  #isEnded = false;
  /** An error from `fail` that the reader has not received yet. `next` throws it once. */
  #failure: ClusterError | undefined;

  constructor(onReturn: () => void = () => undefined) {
    this.#onReturn = onReturn;
  }

  /** Number of queued items. */
  get size(): number {
    return this.#items.length;
  }

  push(item: T): void {
    if (this.#isEnded) return;
    const pendingRead = this.#pendingRead;
    this.#pendingRead = undefined;
    if (pendingRead === undefined) this.#items.push(item);
    else pendingRead.resolve({ done: false, value: item });
  }

  /** Discards the queued items. */
  clear(): void {
    this.#items.length = 0;
  }

  /** Ends the iterator after the queued items. */
  end(): void {
    this.#isEnded = true;
    this.#pendingRead?.resolve({ done: true, value: undefined });
    this.#pendingRead = undefined;
  }

  /** Ends the iterator with an error, after the queued items. */
  fail(error: ClusterError): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    if (this.#pendingRead === undefined) this.#failure = error;
    else this.#pendingRead.reject(error);
    this.#pendingRead = undefined;
  }

  next(): Promise<IteratorResult<T, undefined>> {
    const item = this.#items.shift();
    if (item !== undefined) return Promise.resolve({ done: false, value: item });
    const failure = this.#failure;
    this.#failure = undefined;
    if (failure !== undefined) return Promise.reject(failure);
    if (this.#isEnded) return Promise.resolve({ done: true, value: undefined });
    return new Promise((resolve, reject) => {
      this.#pendingRead = { resolve, reject };
    });
  }

  return(): Promise<IteratorResult<T, undefined>> {
    this.end();
    this.#onReturn();
    return Promise.resolve({ done: true, value: undefined });
  }

  [Symbol.asyncIterator](): AsyncIterator<T, undefined> {
    return this;
  }
}
