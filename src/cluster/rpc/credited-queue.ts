import { BoundedQueue } from '../../base/collections/bounded-queue.ts';
import { ClusterError } from '../../base/errors.ts';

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
  readonly #sender: CreditReturn;
  readonly #items: BoundedQueue<IteratorYieldResult<T>>;
  readonly #waitingReads: Reader<T>[] = [];
  /** Called for each item that the reader gets while the sender can still send. */
  onTaken: (() => void) | undefined;
  /**
   * If set, an item that arrives while a reader is waiting goes synchronously to this function instead. Its processing
   * then counts against the time budget of the connection that delivered it. If the function throws, the reader gets
   * the error, and the queue ends.
   */
  consumeSync: ((item: T) => void) | undefined;
  /** The item that the reader may still be processing. Only used by `listHeld`. */
  #lastDelivered: T | undefined;
  /** Number of consumed items for which no credit has been returned yet. */
  #consumedCount = 0;
  #ended = false;
  /** Produces the rejection with the sender's error. Set from the failure until a reader has received the error. */
  #pendingRejection: (() => Promise<never>) | undefined;

  /** The sender MUST have credit for `window` items already. */
  constructor(window: number, credit: CreditReturn) {
    this.#window = window;
    this.#sender = credit;
    this.#items = new BoundedQueue(window);
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  /** The queued items and the one that the reader may still be processing, for memory accounting. */
  listHeld(): readonly unknown[] {
    return [this.#lastDelivered, this.#items.toArray()];
  }

  /** Adds an item. Returns false when the sender had no credit for it. */
  push(item: T): boolean {
    if (this.#ended) return true;
    if (this.consumeSync !== undefined && this.#waitingReads.length > 0) {
      this.#deliverSync(item, this.consumeSync);
      return true;
    }
    const reader = this.#waitingReads.shift();
    const result: IteratorYieldResult<T> = { done: false, value: item };
    if (reader === undefined) return this.#items.push(result);
    this.#lastDelivered = item;
    this.#returnCredit(1);
    reader.resolve(result);
    return true;
  }

  /** Ends the stream. Queued items can still be read. */
  end(): void {
    if (this.#ended) return;
    this.#ended = true;
    for (const reader of this.#waitingReads.splice(0)) reader.resolve({ done: true, value: undefined });
  }

  /**
   * Fails the stream. Queued items can still be read; then the reader gets the error once. `reject`, if given, creates
   * the rejected promise, so that the sender can add the reader's stack to the error.
   */
  fail(error: unknown, reject?: () => Promise<never>): void {
    if (this.#ended) return;
    this.#ended = true;
    const [first, ...others] = this.#waitingReads.splice(0);
    if (first === undefined) {
      this.#pendingRejection = reject ?? toRejection(error);
    } else if (reject === undefined) first.reject(error);
    else first.resolve(reject());
    for (const reader of others) reader.resolve({ done: true, value: undefined });
  }

  next(): Promise<IteratorResult<T, undefined>> {
    const queued = this.#items.shift();
    if (queued !== undefined) {
      this.#lastDelivered = queued.value;
      if (!this.#ended) this.#returnCredit(1);
      return Promise.resolve(queued);
    }
    // Release the last item: the reader is done with it, and may now wait for days.
    this.#lastDelivered = undefined;
    const rejectNow = this.#pendingRejection;
    this.#pendingRejection = undefined;
    if (rejectNow !== undefined) return rejectNow();
    if (this.#ended) return Promise.resolve({ done: true, value: undefined });
    return new Promise((resolve, reject) => {
      this.#waitingReads.push({ resolve, reject });
    });
  }

  return(): Promise<IteratorResult<T, undefined>> {
    const wasEnded = this.#ended;
    this.end();
    this.#items.clear();
    this.#pendingRejection = undefined;
    if (!wasEnded) this.#sender.cancel();
    return Promise.resolve({ done: true, value: undefined });
  }

  #deliverSync(item: T, consume: (item: T) => void): void {
    this.#returnCredit(1);
    try {
      consume(item);
    } catch (error) {
      this.#waitingReads.shift()?.reject(error);
      void this.return();
    }
  }

  #returnCredit(count: number): void {
    this.onTaken?.();
    this.#consumedCount += count;
    if (this.#consumedCount * 2 < this.#window) return;
    const consumedCount = this.#consumedCount;
    this.#consumedCount = 0;
    this.#sender.request(consumedCount);
  }
}

function toRejection(thrown: unknown): () => Promise<never> {
  return () => Promise.reject(thrown instanceof Error ? thrown : ClusterError.from(thrown, 'remote'));
}

interface Reader<T> {
  readonly resolve: (result: IteratorResult<T, undefined> | Promise<never>) => void;
  readonly reject: (error: unknown) => void;
}
