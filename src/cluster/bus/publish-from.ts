/**
 * Implements `bus.publishFrom`, which publishes the values of a source with backpressure. A topic has *capacity* while
 * its subscriptions with `overflow: 'block'` can take another event. An async iterable or a *credit source* (a producer
 * from `fromCredit`, which sends only as many values as were requested) is read only then. An Observable cannot be
 * paused, so its values are queued.
 */
import type { Observable } from 'rxjs';
import type { Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import type { Unlisten } from '../../base/listeners.ts';
import {
  checkFlag,
  checkInteger,
  checkNumber,
  checkOptionNames,
  checkWord,
  optionError,
} from '../../base/option-checks.ts';
import { BoundedQueue } from '../../base/collections/bounded-queue.ts';
import { captureContext } from '../../io/nodejs/async-context.ts';
import type { OverflowPolicy, PublishOptions, Receipt } from './api.ts';
import type { CreditSource } from '../rpc/credit-source.ts';
import { readCredit } from './credit-reader.ts';
import { checkEventOptions, eventOptionNames } from './event-options.ts';
import { closeSource, type Failure, SourceReader } from './source-reader.ts';
import { overflowPolicies, queueLimit } from './subscribe-options.ts';

/** A source of events: an iterable that is read, a source that is driven by credit, or an Observable that pushes. */
export type EventSource = AsyncIterable<unknown> | CreditSource<unknown> | Observable<unknown>;

/** Options of `publishFrom`. */
export interface PublishFromOptions extends PublishOptions {
  /**
   * Pauses the source while nobody is subscribed to the topic, here or on another node. An Observable is subscribed to
   * when the first subscription appears, and then keeps running. @defaultValue false: values without subscribers are
   * lost
   */
  readonly waitForSubscribers?: boolean;
  /**
   * What happens to values of an Observable while a `block` subscription has no capacity. `block` is refused here.
   * @defaultValue 'error'
   */
  readonly overflow?: OverflowPolicy;
  /**
   * For an Observable: values that may wait. For a credit source: values to request in advance. From 1 to 10,000,000.
   * @defaultValue 1024, and 64 for a credit source
   */
  readonly queueMax?: number;
}

/** The result of `publishFrom`. */
export interface PublishFromReport {
  readonly published: number;
  /** Number of values that `overflow` dropped before they were published. */
  readonly droppedAtSource: number;
  /** The sum of all receipts. */
  readonly receipt: Receipt;
}

/** The bus operations that `publishFrom` uses, bound to one topic. */
export interface PublishFromTarget {
  readonly clock: Clock;
  /** Why the bus has stopped; `undefined` while it runs. */
  readonly stopReason: string | undefined;
  publish(value: unknown): Receipt;
  /** True when the next value may be published. */
  hasCapacity(): boolean;
  /** Calls `run` once when there may be capacity. */
  whenCapacity(run: () => void): void;
  /** True when somebody subscribed to the topic, here or on another node. */
  hasSubscribers(): boolean;
  /** Calls `run` once when the result of `hasSubscribers` may have changed. */
  whenSubscribed(run: () => void): void;
  /** Calls `run` with the reason when the bus stops. The returned function stops listening. */
  whenStopped(run: (reason: string) => void): Unlisten;
}

/**
 * Publishes all values of a source, and resolves when it has ended. If publishing fails, closes the source and rejects.
 */
export async function publishFrom(
  target: PublishFromTarget,
  source: EventSource,
  options: PublishFromOptions,
): Promise<PublishFromReport> {
  checkSource(source);
  const sums = { published: 0, local: 0, nodes: 0, groups: 0, dropped: 0 };
  const publishValue = (value: unknown): void => {
    const receipt = target.publish(value);
    sums.published += 1;
    sums.local += receipt.local;
    sums.nodes += receipt.nodes;
    sums.groups += receipt.groups;
    sums.dropped += receipt.dropped;
  };
  const droppedAtSource = isPulled(source)
    ? await publishPulled(target, source, options, publishValue)
    : await publishPushed(target, source, options, publishValue);
  const { published, ...receipt } = sums;
  return { published, droppedAtSource, receipt };
}

/**
 * Reads a source that can be paused, and publishes each value with `publishValue`. Resolves with the number of dropped
 * values, which is always 0.
 */
async function publishPulled(
  target: PublishFromTarget,
  source: PulledSource,
  options: PublishFromOptions,
  publishValue: (value: unknown) => void,
): Promise<number> {
  let values: AsyncIterable<unknown> | undefined;
  try {
    checkPublishFromOptions(options);
    if (target.stopReason !== undefined) throw new ClusterError('stopped', target.stopReason);
    values = toAsyncIterable(source, options);
  } finally {
    // This call owns the source, so close it even if the options are invalid.
    if (values === undefined && isAsyncIterable(source)) void closeSource(source);
  }
  return readWithBackpressure(target, values, publishValue, options.waitForSubscribers === true);
}

function readWithBackpressure(
  target: PublishFromTarget,
  values: AsyncIterable<unknown>,
  publishValue: (value: unknown) => void,
  needsSubscribers: boolean,
): Promise<number> {
  const whenReady = (): Promise<void> | undefined => {
    if (needsSubscribers && !target.hasSubscribers()) return new Promise((ready) => target.whenSubscribed(ready));
    return target.hasCapacity() ? undefined : new Promise((ready) => target.whenCapacity(ready));
  };
  return new Promise((resolve, reject) => {
    const onEnd = (failure: Failure | undefined): void => {
      unlisten();
      if (failure === undefined) resolve(0);
      else reject(failure.error);
    };
    const reader = new SourceReader(target.clock, values, { whenReady, take: publishValue, onEnd });
    const unlisten = target.whenStopped((reason) => {
      reader.close();
      onEnd({ error: new ClusterError('stopped', reason) });
    });
    reader.start();
  });
}

/**
 * Subscribes to an Observable, and publishes each value with `publishValue`. Resolves with the number of dropped
 * values.
 */
async function publishPushed(
  target: PublishFromTarget,
  source: Observable<unknown>,
  options: PublishFromOptions,
  publishValue: (value: unknown) => void,
): Promise<number> {
  checkPublishFromOptions(options);
  if (target.stopReason !== undefined) throw new ClusterError('stopped', target.stopReason);
  const overflow = options.overflow ?? 'error';
  checkWord('overflow', overflow, overflowPolicies);
  if (overflow === 'block') {
    throw new ClusterError('invalid-options', 'overflow: an Observable cannot wait; give an AsyncIterable');
  }
  const queueMax = overflow === 'latest' ? 1 : (options.queueMax ?? 1024);
  checkNumber('queueMax', queueMax, 1, queueLimit);
  return new Promise((resolve, reject) => {
    const deps = {
      target,
      take: publishValue,
      resolve: (dropped: number) => {
        unlisten();
        resolve(dropped);
      },
      reject: (error: unknown) => {
        unlisten();
        reject(error);
      },
    };
    const pushed = new PushedSource(deps, overflow, queueMax);
    const unlisten = target.whenStopped((reason) => pushed.stop(reason));
    if (options.waitForSubscribers === true) pushed.subscribeWhenNeeded(source);
    else pushed.subscribe(source);
  });
}

interface PushedSourceDeps {
  readonly target: PublishFromTarget;
  /** Publishes one value. */
  readonly take: (value: unknown) => void;
  readonly resolve: (dropped: number) => void;
  readonly reject: (error: unknown) => void;
}

/**
 * Publishes the values of an Observable. An Observable cannot be paused, so while the topic has no capacity, values
 * wait in a bounded queue with an overflow policy. The caller's promise resolves when the source has completed and the
 * queue is empty.
 *
 * RxJS and other subscriptions call into this class and must not see its errors, such as a stopped bus. An error ends
 * the subscription and rejects the caller's promise.
 */
class PushedSource {
  readonly #deps: PushedSourceDeps;
  readonly #overflow: OverflowPolicy;
  readonly #queue: BoundedQueue<unknown>;
  #subscription: { unsubscribe(): void } | undefined;
  #dropped = 0;
  readonly #context = captureContext();
  /** True while a `whenCapacity` callback is registered. */
  #isWaiting = false;
  #isComplete = false;
  #hasFailed = false;

  constructor(deps: PushedSourceDeps, overflow: OverflowPolicy, queueMax: number) {
    this.#deps = deps;
    this.#overflow = overflow;
    this.#queue = new BoundedQueue(queueMax);
  }

  subscribe(source: Observable<unknown>): void {
    this.#subscription = source.subscribe({
      next: (value) => this.#runOrFail(() => this.#accept(value)),
      error: (error: unknown) => this.#deps.reject(error),
      complete: () => {
        this.#isComplete = true;
        if (this.#queue.size === 0) this.#deps.resolve(this.#dropped);
      },
    });
    // A source that emits inside `subscribe` may fail before there is anything to unsubscribe.
    if (this.#hasFailed) this.#subscription.unsubscribe();
  }

  /** Subscribes to the source when somebody has subscribed to the topic. */
  subscribeWhenNeeded(source: Observable<unknown>): void {
    const { target } = this.#deps;
    this.#runOrFail(() => {
      if (target.hasSubscribers()) this.subscribe(source);
      // Wait for the end of the turn, so that no event arrives before `subscribe` has returned.
      else {
        target.whenSubscribed(() => target.clock.afterTurn(() => this.#resume(() => this.subscribeWhenNeeded(source))));
      }
    });
  }

  stop(reason: string): void {
    this.#runOrFail(() => {
      throw new ClusterError('stopped', reason);
    });
  }

  /**
   * Continues in the publisher's async context. The callback that ends a wait runs in the context of a subscriber,
   * which must not leak into the published events.
   */
  #resume(run: () => void): void {
    this.#context.runInAsyncScope(() => this.#runOrFail(run));
  }

  #runOrFail(run: () => void): void {
    if (this.#hasFailed) return;
    try {
      run();
    } catch (error) {
      this.#hasFailed = true;
      this.#subscription?.unsubscribe();
      this.#deps.reject(error);
    }
  }

  #accept(value: unknown): void {
    const queue = this.#queue;
    if (queue.size === 0 && this.#deps.target.hasCapacity()) {
      this.#deps.take(value);
      return;
    }
    if (queue.size >= queue.max) {
      this.#dropped += 1;
      if (this.#overflow === 'error') {
        throw new ClusterError('overflow', `more than ${queue.max} values of the source are waiting`);
      }
      if (this.#overflow === 'drop-newest') return;
      queue.shift();
    }
    queue.push(value);
    this.#waitForCapacity();
  }

  #waitForCapacity(): void {
    if (this.#isWaiting) return;
    this.#isWaiting = true;
    this.#deps.target.whenCapacity(() => this.#resume(() => this.#drain()));
  }

  #drain(): void {
    this.#isWaiting = false;
    const { target, take, resolve } = this.#deps;
    while (this.#queue.size > 0 && target.hasCapacity()) take(this.#queue.shift());
    if (this.#queue.size > 0) this.#waitForCapacity();
    else if (this.#isComplete) resolve(this.#dropped);
  }
}

/** Checks all options but `overflow` and `queueMax`, which depend on the source. */
function checkPublishFromOptions(options: PublishFromOptions): void {
  checkOptionNames(options, optionNames, 'publishFrom');
  if (options.waitForSubscribers !== undefined) checkFlag('waitForSubscribers', options.waitForSubscribers);
  checkEventOptions(options);
}

const optionNames: ReadonlySet<string> = new Set<keyof PublishFromOptions>([
  ...eventOptionNames,
  'overflow',
  'queueMax',
  'waitForSubscribers',
]);

/** Rejects arrays, which need no backpressure. The error points to the method that takes them. */
function checkSource(source: unknown): void {
  if (typeof source === 'object' && source !== null) {
    if (Symbol.asyncIterator in source) return;
    if ('subscribe' in source && typeof source.subscribe === 'function') return;
    if (isCredit(source)) return;
  }
  throw optionError(
    'source',
    'give an AsyncIterable, an Observable or a source made by fromCredit (publishMany takes arrays)',
    source,
  );
}

type PulledSource = AsyncIterable<unknown> | CreditSource<unknown>;

function isPulled(source: EventSource): source is PulledSource {
  return isAsyncIterable(source) || isCredit(source);
}

function toAsyncIterable(source: PulledSource, { queueMax = 64 }: PublishFromOptions): AsyncIterable<unknown> {
  if (isAsyncIterable(source)) return source;
  checkInteger('queueMax', queueMax, 1, queueLimit);
  return readCredit(source, queueMax);
}

function isAsyncIterable(source: EventSource): source is AsyncIterable<unknown> {
  return Symbol.asyncIterator in source;
}

function isCredit(source: object): source is CreditSource<unknown> {
  return 'kind' in source && source.kind === 'credit' && 'produce' in source && typeof source.produce === 'function';
}
