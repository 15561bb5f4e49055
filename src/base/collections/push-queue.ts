import type { ClusterError } from '../errors.js';

/** A reader that waits for the next item. */
interface Waiting<T> {
  readonly resolve: (result: IteratorResult<T, undefined>) => void;
  readonly reject: (error: ClusterError) => void;
}

/** Passes values that one side pushes to an iterator of the other side. The pushing side limits how many wait. `undefined` is no value. */
export class PushQueue<T extends {}> implements AsyncIterable<T>, AsyncIterator<T, undefined> {
  readonly #items: T[] = [];
  readonly #onReturn: () => void;
  #waiting: Waiting<T> | undefined;
  #isEnded = false;
  #failure: ClusterError | undefined;

  constructor(onReturn: () => void = () => undefined) {
    this.#onReturn = onReturn;
  }

  /** Items that wait. */
  get size(): number {
    return this.#items.length;
  }

  push(item: T): void {
    if (this.#isEnded) return;
    const waiting = this.#waiting;
    this.#waiting = undefined;
    if (waiting === undefined) this.#items.push(item);
    else waiting.resolve({ done: false, value: item });
  }

  /** Forgets the items that wait. */
  clear(): void {
    this.#items.length = 0;
  }

  /** Ends the iterator after the items that wait. */
  end(): void {
    this.#isEnded = true;
    this.#waiting?.resolve({ done: true, value: undefined });
    this.#waiting = undefined;
  }

  /** Ends the iterator with an error, after the items that wait. */
  fail(error: ClusterError): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    if (this.#waiting === undefined) this.#failure = error;
    else this.#waiting.reject(error);
    this.#waiting = undefined;
  }

  next(): Promise<IteratorResult<T, undefined>> {
    const item = this.#items.shift();
    if (item !== undefined) return Promise.resolve({ done: false, value: item });
    const failure = this.#failure;
    this.#failure = undefined;
    if (failure !== undefined) return Promise.reject(failure);
    if (this.#isEnded) return Promise.resolve({ done: true, value: undefined });
    return new Promise((resolve, reject) => {
      this.#waiting = { resolve, reject };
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
