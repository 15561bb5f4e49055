import { BoundedQueue } from '../../base/collections/bounded-queue.ts';
import { ClusterError } from '../../base/errors.ts';
import type { CreditRequest, CreditSource } from '../rpc/credit-source.ts';

/**
 * Reads a credit source as an async iterable, for `publishFrom`. A *credit source*, which an application creates with
 * `fromCredit`, is a callback-based producer that sends only as many values as were requested.
 *
 * At most `aheadMax` values are requested in advance. More are requested when half of them are consumed, so that a
 * database cursor can fetch several rows at a time. The producer starts with the first `next`.
 */
export function readCredit(source: CreditSource<unknown>, aheadMax: number): AsyncIterable<unknown> {
  return { [Symbol.asyncIterator]: () => new CreditReader(source, aheadMax) };
}

class CreditReader implements AsyncIterator<unknown> {
  readonly #source: CreditSource<unknown>;
  readonly #abort = new AbortController();
  readonly #queue: BoundedQueue<unknown>;
  #creditListener: ((count: number) => void) | undefined;
  /** Number of requested values that the producer has not sent yet. */
  #outstanding = 0;
  #hasBegun = false;
  #end: End | undefined;
  #wake: (() => void) | undefined;

  constructor(source: CreditSource<unknown>, aheadMax: number) {
    this.#source = source;
    this.#queue = new BoundedQueue(aheadMax);
  }

  async next(): Promise<IteratorResult<unknown>> {
    this.#begin();
    for (;;) {
      this.#requestMore();
      if (this.#queue.size > 0) return { done: false, value: this.#queue.shift() };
      if (this.#end?.kind === 'failed') throw this.#end.error;
      if (this.#end !== undefined) return { done: true, value: undefined };
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
  }

  /** Called when the consumer needs no more values. Aborts the producer's signal. */
  return(): Promise<IteratorResult<unknown>> {
    this.#finish({ kind: 'complete' });
    this.#queue.clear();
    this.#abort.abort();
    return Promise.resolve({ done: true, value: undefined });
  }

  #begin(): void {
    if (this.#hasBegun) return;
    this.#hasBegun = true;
    const request: CreditRequest<unknown> = {
      onCredit: (listener) => {
        this.#creditListener = listener;
        this.#requestMore();
      },
      next: (item) => this.#enqueue(item),
      complete: () => this.#finish({ kind: 'complete' }),
      fail: (error) => this.#finish({ kind: 'failed', error }),
      signal: this.#abort.signal,
    };
    this.#guard(() => this.#source.produce(request));
  }

  #requestMore(): void {
    const listener = this.#creditListener;
    const more = this.#queue.max - this.#queue.size - this.#outstanding;
    // Request only when at least half of the queue is free.
    if (listener === undefined || this.#end !== undefined || more * 2 < this.#queue.max) return;
    this.#outstanding += more;
    this.#guard(() => listener(more));
  }

  #enqueue(item: unknown): void {
    if (this.#end !== undefined) return;
    if (this.#outstanding === 0) {
      this.#fail(new ClusterError('overflow', 'a credit source sent more values than were requested'));
      return;
    }
    this.#outstanding -= 1;
    this.#queue.push(item);
    this.#wakeUp();
  }

  #guard(run: () => void): void {
    try {
      run();
    } catch (error) {
      this.#fail(error);
    }
  }

  #fail(error: unknown): void {
    this.#finish({ kind: 'failed', error });
    this.#abort.abort();
  }

  /** Records the first end. Values that are already queued can still be read. */
  #finish(end: End): void {
    this.#end ??= end;
    this.#wakeUp();
  }

  #wakeUp(): void {
    const wake = this.#wake;
    this.#wake = undefined;
    wake?.();
  }
}

type End = { readonly kind: 'complete' } | { readonly kind: 'failed'; readonly error: unknown };
