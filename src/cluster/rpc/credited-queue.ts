import { BoundedQueue } from '../../base/collections/bounded-queue.js';
import { ClusterError } from '../../base/errors.js';

/** The queue's channel back to the sender of its items. */
export interface CreditReturn {
  /** Grants the sender credit for `count` more items. */
  request(count: number): void;
  /** Notifies the sender that the reader has stopped. */
  cancel(): void;
}

/**
 * Buffers the received items of a stream for one reader, with credit-based flow control. Credit is the number of items
 * that the sender may still send, so that it is at most `window` items ahead. When the reader has consumed half a
 * window, the queue grants that much credit again, so that one message covers several items.
 */
export class CreditedQueue<T> implements AsyncIterableIterator<T> {
  readonly #window: number;
  readonly #credit: CreditReturn;
  readonly #items: BoundedQueue<IteratorYieldResult<T>>;
  readonly #readers: Reader<T>[] = [];
  /** Called for each item that the reader gets while the sender can still send. */
  onTaken: (() => void) | undefined;
  /**
   * If set, an item that arrives while a reader is waiting goes synchronously to this function instead. Its processing
   * then counts against the time budget of the connection that delivered it. If the function throws, the reader gets
   * the error, and the queue ends.
   */
  consumeSync: ((item: T) => void) | undefined;
  /** The item that the reader may still be processing. Only used by `listHeld`. */
  #lastTaken: T | undefined;
  /** Number of consumed items for which no credit has been returned yet. */
  #taken = 0;
  #ended = false;
  /** Produces the rejection with the sender's error. Set from the failure until a reader has received the error. */
  #reject: (() => Promise<never>) | undefined;

  /** The sender MUST have credit for `window` items already. */
  constructor(window: number, credit: CreditReturn) {
    this.#window = window;
    this.#credit = credit;
    this.#items = new BoundedQueue(window);
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  /** The queued items and the one that the reader may still be processing, for memory accounting. */
  listHeld(): readonly unknown[] {
    return [this.#lastTaken, this.#items.toArray()];
  }

  /** Adds an item. Returns false when the sender had no credit for it. */
  push(item: T): boolean {
    if (this.#ended) return true;
    if (this.consumeSync !== undefined && this.#readers.length > 0) {
      this.#pass(item, this.consumeSync);
      return true;
    }
    const reader = this.#readers.shift();
    const result: IteratorYieldResult<T> = { done: false, value: item };
    if (reader === undefined) return this.#items.push(result);
    this.#lastTaken = item;
    this.#returnCredit(1);
    reader.resolve(result);
    return true;
  }

  /** Ends the stream. Queued items can still be read. */
  end(): void {
    if (this.#ended) return;
    this.#ended = true;
    for (const reader of this.#readers.splice(0)) reader.resolve({ done: true, value: undefined });
  }

  /**
   * Fails the stream. Queued items can still be read; then the reader gets the error once. `reject`, if given, creates
   * the rejected promise, so that the sender can add the reader's stack to the error.
   */
  fail(error: unknown, reject?: () => Promise<never>): void {
    if (this.#ended) return;
    this.#ended = true;
    const [first, ...others] = this.#readers.splice(0);
    if (first === undefined) {
      this.#reject = reject ?? toRejection(error);
    } else if (reject === undefined) first.reject(error);
    else first.resolve(reject());
    for (const reader of others) reader.resolve({ done: true, value: undefined });
  }

  next(): Promise<IteratorResult<T, undefined>> {
    const queued = this.#items.shift();
    if (queued !== undefined) {
      this.#lastTaken = queued.value;
      if (!this.#ended) this.#returnCredit(1);
      return Promise.resolve(queued);
    }
    // Release the last item: the reader is done with it, and may now wait for days.
    this.#lastTaken = undefined;
    const rejectNow = this.#reject;
    this.#reject = undefined;
    if (rejectNow !== undefined) return rejectNow();
    if (this.#ended) return Promise.resolve({ done: true, value: undefined });
    return new Promise((resolve, reject) => {
      this.#readers.push({ resolve, reject });
    });
  }

  return(): Promise<IteratorResult<T, undefined>> {
    const wasEnded = this.#ended;
    this.end();
    this.#items.clear();
    this.#reject = undefined;
    if (!wasEnded) this.#credit.cancel();
    return Promise.resolve({ done: true, value: undefined });
  }

  #pass(item: T, take: (item: T) => void): void {
    this.#returnCredit(1);
    try {
      take(item);
    } catch (error) {
      this.#readers.shift()?.reject(error);
      void this.return();
    }
  }

  #returnCredit(count: number): void {
    this.onTaken?.();
    this.#taken += count;
    if (this.#taken * 2 < this.#window) return;
    const taken = this.#taken;
    this.#taken = 0;
    this.#credit.request(taken);
  }
}

function toRejection(thrown: unknown): () => Promise<never> {
  return () => Promise.reject(thrown instanceof Error ? thrown : ClusterError.from(thrown, 'remote'));
}

interface Reader<T> {
  readonly resolve: (result: IteratorResult<T, undefined> | Promise<never>) => void;
  readonly reject: (error: unknown) => void;
}
