import { Observable } from 'rxjs/internal/Observable';
import { ClusterError } from '../../../base/errors.ts';
import { checkFunction } from '../../../base/option-checks.ts';
import type { HeldItems } from '../../access/held-items.ts';
import { readArgument } from '../../../config/method-options.ts';
import { creditField } from '../call-fields.ts';
import { CreditedQueue } from '../credited-queue.ts';
import { observableKey } from '../observable-key.ts';
import type { RpcStream } from '../service-types.ts';
import type { ItemReceiver } from './stream-call.ts';

/** The reader's handle on a running stream or channel call. */
export interface RunningCall {
  request(count: number): void;
  cancel(): void;
}

/**
 * Begins a call that passes its items to `receiver`. `credit` is the number of items that the handler may send before
 * more are requested. Throws when the call cannot begin.
 */
export type OpenCall<T> = (receiver: ItemReceiver<T>, credit: number) => RunningCall;

/**
 * The `RpcStream` that a client returns. It can be read as an async iterator, with `drain` or as an Observable, and
 * each read begins a new call.
 */
export class ItemStream<T> implements RpcStream<T> {
  readonly #open: OpenCall<T>;
  readonly #credit: number;

  constructor(open: OpenCall<T>, credit: number) {
    this.#open = open;
    this.#credit = credit;
  }

  [Symbol.asyncIterator](): AsyncIterator<T, undefined> {
    return this.#openQueue(undefined).queue;
  }

  /**
   * Reads the items under a memory limit: each counts in `held` from its arrival until the reader has processed it. If
   * `held` rejects an item, the read ends with `overloaded` after the earlier ones.
   */
  async *readHeld(held: HeldItems): AsyncGenerator<T, void, undefined> {
    const { queue, call } = this.#openQueue(held);
    for await (const item of queue) {
      yield item;
      const wasFull = held.isFull;
      held.markProcessed();
      // Requesting 0 items grants no credit. It only wakes a local source that paused while `held` was full.
      if (wasFull) call.request(0);
    }
  }

  #openQueue(held: HeldItems | undefined): { readonly queue: CreditedQueue<T>; readonly call: RunningCall } {
    let call: RunningCall | undefined;
    const queue = new CreditedQueue<T>(this.#credit, {
      request: (count) => call?.request(count),
      cancel: () => call?.cancel(),
    });
    const receiver: ItemReceiver<T> = {
      item: (value) => {
        try {
          held?.add(value);
          if (queue.push(value)) return;
          throw new ClusterError('protocol', 'the other side sent more items than it had credit for');
        } catch (error) {
          call?.cancel();
          queue.fail(error);
        }
      },
      held,
      ended: () => queue.end(),
      failed: (error, reject) => queue.fail(error, reject),
    };
    call = this.#open(receiver, this.#credit);
    return { queue, call };
  }

  drain(concurrency: number, project: (item: T) => unknown): Promise<void> {
    return new Promise((resolve, reject) => {
      readArgument('concurrency', creditField, concurrency);
      checkFunction('project', project);
      const drained = new Drain<T>(project, resolve, reject);
      drained.call = this.#open(drained, concurrency);
    });
  }

  /** RxJS interop. RxJS prefers this to the iterator, which it would close only when the next item arrives. */
  [observableKey](): Observable<T> {
    return this.toObservable();
  }

  toObservable(): Observable<T> {
    return new Observable<T>((subscriber) => {
      let consumedCount = 0;
      let call: RunningCall | undefined;
      const receiver: ItemReceiver<T> = {
        item: (value) => {
          subscriber.next(value);
          consumedCount += 1;
          // Return credit in batches of half the window, so that one message covers several items.
          if (consumedCount * 2 < this.#credit) return;
          call?.request(consumedCount);
          consumedCount = 0;
        },
        ended: () => subscriber.complete(),
        failed: (error) => subscriber.error(error),
      };
      try {
        call = this.#open(receiver, this.#credit);
      } catch (error) {
        subscriber.error(error);
      }
      return () => call?.cancel();
    });
  }
}

/** Processes items concurrently, and grants credit for one more whenever one is done. */
class Drain<T> implements ItemReceiver<T> {
  readonly #processItem: (item: T) => unknown;
  readonly #resolve: (failure?: Promise<never>) => void;
  readonly #reject: (error: unknown) => void;
  call: RunningCall | undefined;
  #inProgressCount = 0;
  #ended = false;
  #failed = false;

  constructor(
    project: (item: T) => unknown,
    resolve: (failure?: Promise<never>) => void,
    reject: (error: unknown) => void,
  ) {
    this.#processItem = project;
    this.#resolve = resolve;
    this.#reject = reject;
  }

  item(value: T): void {
    this.#inProgressCount += 1;
    void this.#process(value);
  }

  ended(): void {
    this.#ended = true;
    if (this.#inProgressCount === 0) this.#resolve();
  }

  /** `reject`, if given, returns a promise that rejects with `error` and adds the awaiting functions to its stack. */
  failed(error: unknown, reject?: () => Promise<never>): void {
    if (this.#failed) return;
    this.#failed = true;
    if (reject === undefined) this.#reject(error);
    else this.#resolve(reject());
  }

  async #process(item: T): Promise<void> {
    try {
      await this.#processItem(item);
    } catch (error) {
      this.call?.cancel();
      this.failed(error);
    }
    this.#inProgressCount -= 1;
    if (this.#failed) return;
    if (!this.#ended) this.call?.request(1);
    else if (this.#inProgressCount === 0) this.#resolve();
  }
}
