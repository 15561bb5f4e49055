/**
 * Pumps send the items of an RPC stream or channel under credit-based flow control. Credit is the number of items that
 * the reader has requested and not yet got. The source is what a handler returns, or the input that a caller passes to
 * a channel. `startPump` chooses a pump by the kind of source:
 *
 * - `IteratorPump` pulls from an iterable when there is credit.
 * - `CreditPump` passes the credit on to a `fromCredit` producer.
 * - `LossyPump` buffers an Observable, which cannot be slowed down, and applies an overflow policy.
 *
 * Invariants: an item is sent only while the target has credit, and items keep their order. A pump ends its target at
 * most once, by `complete` or `fail`, and sends nothing after that or after `stop`.
 */
import type { Observable, Subscription } from 'rxjs';
import type { CreditRequest, CreditSource } from './credit-source.ts';
import { isObservable } from 'rxjs/internal/util/isObservable';
import { BoundedQueue } from '../../base/collections/bounded-queue.ts';
import { ClusterError } from '../../base/errors.ts';
import { describeGiven, optionError } from '../../base/option-checks.ts';
import { listenForErrors, releaseSource, ignoreRejection } from '../../base/release-source.ts';
import { type LossyPolicy, type LossySource, withOverflow } from './sources.ts';

/** Where a pump sends items. None of its methods calls the pump. */
export interface PumpTarget {
  /** Number of items that may be sent now. */
  readonly credit: number;
  /** Sends one item. Throws when the item cannot be sent. */
  item(value: unknown): void;
  complete(): void;
  fail(error: unknown): void;
  /** Reports items that the source's overflow policy has dropped. */
  dropped(count: number): void;
  /**
   * Validates an item and returns the value to send. May return a promise only if `mayWait`. Throws `invalid-value`.
   */
  check(value: unknown, mayWait: boolean): unknown;
  /** Aborted when the reader wants no more items. */
  readonly signal: AbortSignal;
  /**
   * True if the items are the input of a channel. The first credit may then come late, and an error of the source ends
   * the call immediately.
   */
  readonly isInput?: boolean;
}

/** Moves items from a source to a target, never more than the target has credit for. */
export interface Pump {
  /** Call it when the target has credit again. */
  onCreditAvailable(): void;
  /** Closes the source, because the reader has stopped. Nothing is sent afterwards. */
  stop(): void;
  /**
   * Set by `stop`. If it is a promise, it settles when the source has closed. A running generator closes only at its
   * next `yield`.
   */
  readonly closing?: unknown;
}

/** Starts to move items. A value that is not a source fails the target with `handler-failed`. Never throws. */
export function startPump(source: unknown, target: PumpTarget): Pump {
  try {
    return createPump(source, target);
  } catch (error) {
    // The source's own code threw while starting.
    target.fail(error);
    releaseSource(source);
    return stoppedPump;
  }
}

function createPump(source: unknown, target: PumpTarget): Pump {
  if (isKind<CreditSource<unknown>>(source, 'credit')) return new CreditPump(source, target);
  if (isKind<LossySource<unknown>>(source, 'lossy')) return new LossyPump(source, target);
  // A plain Observable fails when its queue overflows, but may emit up to `earlyItemsMax` items during `subscribe`.
  if (isObservable(source)) return new LossyPump(withOverflow(source, 'error'), target, earlyItemsMax);
  const iterator = findIterator(source);
  if (iterator !== undefined) return new IteratorPump(source, iterator, target);
  const text = `many items come as ${sourceKinds}, not as ${describeGiven(source)}`;
  target.fail(new ClusterError('handler-failed', text));
  return stoppedPump;
}

/** Returns true if a source pushes its items rather than being pulled. */
export function isPushing(source: unknown): boolean {
  return ignoresCredit(source) || isKind<CreditSource<unknown>>(source, 'credit');
}

/** Returns true if a source emits regardless of credit. */
export function ignoresCredit(source: unknown): boolean {
  return isObservable(source) || isKind<LossySource<unknown>>(source, 'lossy');
}

/** Returns the error for a value that is not a source of items. */
export function findSourceError(option: string, source: unknown): ClusterError | undefined {
  const isTagged = isKind<CreditSource<unknown>>(source, 'credit') || isKind<LossySource<unknown>>(source, 'lossy');
  if (isTagged || isObservable(source) || isAsyncIterable(source) || isIterable(source)) return undefined;
  return optionError(option, `give ${sourceKinds}`, source);
}

/** The valid sources, for error messages. A string is iterable but not a source, because it is meant as one item. */
const sourceKinds = 'an iterable such as an array, an async iterable, fromCredit() or an Observable';

const stoppedPump: Pump = { onCreditAvailable: () => undefined, stop: () => undefined };

/** Reads an iterator item by item, and waits for credit before each. */
class IteratorPump implements Pump {
  readonly #source: unknown;
  readonly #iterator: AsyncIterator<unknown> | Iterator<unknown>;
  readonly #target: PumpTarget;
  closing: unknown;
  #wake: (() => void) | undefined;
  #stopped = false;

  constructor(source: unknown, iterator: AsyncIterator<unknown> | Iterator<unknown>, target: PumpTarget) {
    this.#source = source;
    this.#iterator = iterator;
    this.#target = target;
    listenForErrors(source, (error) => this.#fail(error));
    void this.#run();
  }

  onCreditAvailable(): void {
    const wake = this.#wake;
    this.#wake = undefined;
    wake?.();
  }

  stop(): void {
    if (this.#stopped) return;
    this.#stopped = true;
    this.onCreditAvailable();
    this.#release();
  }

  async #run(): Promise<void> {
    try {
      while (await this.#sendNext());
    } catch (error) {
      this.#fail(error);
    }
  }

  /**
   * Sends the next item, and returns whether more may follow. It is a separate function, because a suspended loop would
   * keep its last item alive.
   */
  async #sendNext(): Promise<boolean> {
    if (!(await this.#waitForCredit())) return false;
    const next = await this.#iterator.next();
    if (this.#isStopped()) return false;
    if (next.done === true) {
      this.#stopped = true;
      this.#target.complete();
      return false;
    }
    const item = await this.#target.check(next.value, true);
    // Check the credit again, because the link may have filled up meanwhile. The item then waits here, not in a queue.
    if (!(await this.#waitForCredit())) return false;
    this.#target.item(item);
    return true;
  }

  #fail(error: unknown): void {
    if (this.#stopped) return;
    this.#stopped = true;
    this.#target.fail(error);
    this.onCreditAvailable();
    this.#release();
  }

  /** Resolves true when there is credit, or false if the pump has stopped. */
  async #waitForCredit(): Promise<boolean> {
    while (!this.#stopped && this.#target.credit === 0) {
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
    return !this.#stopped;
  }

  /** A method, so that the compiler does not narrow `#stopped` across an `await`. */
  #isStopped(): boolean {
    return this.#stopped;
  }

  /**
   * Closes the iterator and the source. The iterator of a Node.js stream does not close the stream if reading has not
   * begun.
   */
  #release(): void {
    try {
      this.closing = this.#iterator.return?.();
      ignoreRejection(this.closing);
    } catch {
      // The iterator failed to close. Its reader is gone, so nobody can use the error.
    }
    releaseSource(this.#source);
  }
}

/** Passes credit on to a `fromCredit` producer, and fails with `overflow` if it sends more. */
class CreditPump implements Pump, CreditRequest<unknown> {
  readonly #target: PumpTarget;
  /** Items that arrived while the link was full. Never more than were requested. */
  readonly #bufferedItems: unknown[] = [];
  /** Number of items that were requested from the producer and have not arrived. */
  #requested = 0;
  #listener: ((count: number) => void) | undefined;
  #stopped = false;
  /** True once the producer has completed. The target completes when `#bufferedItems` is empty too. */
  #completed = false;

  constructor(source: CreditSource<unknown>, target: PumpTarget) {
    this.#target = target;
    try {
      source.produce(this);
    } catch (error) {
      this.fail(error);
    }
  }

  get signal(): AbortSignal {
    return this.#target.signal;
  }

  onCredit(listener: (count: number) => void): void {
    this.#listener = listener;
    this.onCreditAvailable();
  }

  onCreditAvailable(): void {
    while (!this.#stopped && this.#bufferedItems.length > 0 && this.#target.credit > 0) {
      this.#send(this.#bufferedItems.shift());
    }
    if (this.#stopped) return;
    if (this.#completed && this.#bufferedItems.length === 0) {
      this.#finish();
      return;
    }
    const newCredit = this.#target.credit - this.#requested;
    if (newCredit <= 0 || this.#completed || this.#listener === undefined) return;
    this.#requested += newCredit;
    try {
      this.#listener(newCredit);
    } catch (error) {
      this.fail(error);
    }
  }

  next(item: unknown): void {
    if (this.#stopped || this.#completed) return;
    if (this.#requested <= 0) {
      this.fail(new ClusterError('overflow', 'a credit source sent more items than were requested'));
      return;
    }
    this.#requested -= 1;
    if (this.#bufferedItems.length === 0 && this.#target.credit > 0) this.#send(item);
    else this.#bufferedItems.push(item);
  }

  complete(): void {
    this.#completed = true;
    if (!this.#stopped && this.#bufferedItems.length === 0) this.#finish();
  }

  fail(error: unknown): void {
    if (this.#stopped) return;
    this.#stopped = true;
    this.#target.fail(error);
  }

  stop(): void {
    this.#stopped = true;
    this.#bufferedItems.length = 0;
  }

  #finish(): void {
    this.#stopped = true;
    this.#target.complete();
  }

  #send(item: unknown): void {
    try {
      this.#target.item(this.#target.check(item, false));
    } catch (error) {
      this.fail(error);
    }
  }
}

/**
 * Maximum number of items that an Observable may emit before the reader can take any: during `subscribe`, or before the
 * handler of a channel has granted its first credit. That credit is an option of another node (`inputCredit`) and
 * unknown here, so the limit is far above any sensible value. Beyond it, the overflow policy applies.
 */
const earlyItemsMax = 262_144;

/** Reads an Observable, which cannot be slowed down, into a bounded queue. */
class LossyPump implements Pump {
  readonly #target: PumpTarget;
  readonly #policy: LossyPolicy;
  readonly #queue: BoundedQueue<unknown>;
  readonly #subscription: Subscription | undefined;
  /**
   * Channel input that was emitted before the first credit; `undefined` afterwards. It is then processed as if it had
   * just been emitted, which matches the behaviour with a local handler.
   */
  #itemsBeforeFirstCredit: unknown[] | undefined;
  /** Set when the source has ended. Ends the target once the queue is empty. */
  #endTarget: (() => void) | undefined;
  readonly #queueMax: number;
  /**
   * Extra queue capacity beyond `#queueMax`, for the items that a source emits inside `subscribe`, as `from(rows)`
   * does. They are no sign of a slow reader. It shrinks as the queue drains.
   */
  #extraCapacity: number;
  #stopped = false;

  constructor(lossy: LossySource<unknown>, target: PumpTarget, extraCapacityMax = 0) {
    this.#target = target;
    this.#policy = lossy.policy;
    this.#queueMax = lossy.policy === 'latest' ? 1 : lossy.queueMax;
    this.#extraCapacity = extraCapacityMax;
    this.#queue = new BoundedQueue(this.#queueMax + extraCapacityMax);
    if (target.isInput === true && target.credit === 0) this.#itemsBeforeFirstCredit = [];
    this.#subscription = this.#subscribe(lossy.source);
    this.#extraCapacity = Math.min(extraCapacityMax, this.#queue.size + (this.#itemsBeforeFirstCredit?.length ?? 0));
    // The source may have ended the call inside `subscribe`, when there was no subscription to end yet.
    if (this.#stopped) this.#subscription.unsubscribe();
  }

  onCreditAvailable(): void {
    if (this.#itemsBeforeFirstCredit !== undefined && this.#target.credit === 0) return;
    this.#replayEarlyItems();
    while (!this.#stopped && this.#queue.size > 0 && this.#target.credit > 0) this.#send(this.#queue.shift());
    // `#subscription` is still unset during `subscribe`, when the extra capacity must not shrink yet.
    if (this.#subscription !== undefined) this.#extraCapacity = Math.min(this.#extraCapacity, this.#queue.size);
    if (!this.#stopped && this.#endTarget !== undefined && this.#queue.size === 0) {
      this.#stopped = true;
      this.#endTarget();
    }
  }

  stop(): void {
    this.#stopped = true;
    this.#itemsBeforeFirstCredit = undefined;
    this.#queue.clear();
    this.#subscription?.unsubscribe();
  }

  #subscribe(source: Observable<unknown>): Subscription {
    return source.subscribe({
      next: (item) => this.#acceptItem(item),
      error: (error: unknown) =>
        this.#target.isInput === true ? this.#fail(error) : this.#endWith(() => this.#target.fail(error)),
      complete: () => this.#endWith(() => this.#target.complete()),
    });
  }

  #endWith(end: () => void): void {
    this.#endTarget = end;
    this.onCreditAvailable();
  }

  #replayEarlyItems(): void {
    const early = this.#itemsBeforeFirstCredit;
    if (early === undefined) return;
    this.#itemsBeforeFirstCredit = undefined;
    for (const item of early) this.#acceptItem(item);
  }

  #acceptItem(item: unknown): void {
    if (this.#stopped) return;
    if (this.#itemsBeforeFirstCredit !== undefined) {
      if (this.#itemsBeforeFirstCredit.push(item) === earlyItemsMax) this.#replayEarlyItems();
    } else if (this.#queue.size === 0 && this.#target.credit > 0) this.#send(item);
    else if (this.#queue.size < this.#queueMax + this.#extraCapacity) this.#queue.push(item);
    else this.#overflow(item);
  }

  #overflow(item: unknown): void {
    switch (this.#policy) {
      case 'drop-newest':
        break;
      case 'drop-oldest':
      case 'latest':
        this.#queue.shift();
        this.#queue.push(item);
        break;
      case 'error':
        this.#fail(new ClusterError('overflow', `more than ${this.#queue.size} items wait for a slow reader`));
        return;
    }
    this.#target.dropped(1);
  }

  #send(item: unknown): void {
    try {
      this.#target.item(this.#target.check(item, false));
    } catch (error) {
      this.#fail(error);
    }
  }

  #fail(error: unknown): void {
    if (this.#stopped) return;
    this.stop();
    this.#target.fail(error);
  }
}

function isKind<T extends { readonly kind: string }>(value: unknown, kind: T['kind']): value is T {
  return isObject(value) && 'kind' in value && value.kind === kind;
}

function findIterator(source: unknown): AsyncIterator<unknown> | Iterator<unknown> | undefined {
  if (isAsyncIterable(source)) return source[Symbol.asyncIterator]();
  return isIterable(source) ? source[Symbol.iterator]() : undefined;
}

function isAsyncIterable(value: unknown): value is AsyncIterable<unknown> {
  return isObject(value) && Symbol.asyncIterator in value && typeof value[Symbol.asyncIterator] === 'function';
}

function isIterable(value: unknown): value is Iterable<unknown> {
  return isObject(value) && Symbol.iterator in value && typeof value[Symbol.iterator] === 'function';
}

function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null;
}
