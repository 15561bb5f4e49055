/**
 * Implements `bus.publishFrom`, which publishes the values of a source with backpressure, and has each one confirmed.
 * There is *capacity* while the `ConfirmWindow` is not full, and the lanes to other nodes and the subscriptions with
 * `overflow: 'block'` can take another event. An iterable or a *credit source* (a producer from `fromCredit`, which
 * sends only as many values as were requested) is read only then. An Observable cannot be paused, so its values are
 * queued.
 */
import type { Observable } from 'rxjs';
import { onAbort } from '../../base/abort-listener.ts';
import { ClusterError, withoutCode } from '../../base/errors.ts';
import type { Unlisten } from '../../base/listeners.ts';
import { optionError } from '../../base/option-checks.ts';
import { Pending } from '../../base/pending.ts';
import { BoundedQueue } from '../../base/collections/bounded-queue.ts';
import type { Resolved } from '../../config/field.ts';
import { captureContext } from '../../io/nodejs/async-context.ts';
import type { ConfirmReport, OverflowPolicy } from './api.ts';
import type { CreditSource } from '../rpc/credit-source.ts';
import { ConfirmWindow, type ConfirmWindowDeps } from './confirm-window.ts';
import { readCredit } from './credit-reader.ts';
import type { EventSource, PublishFromReport } from './event-bus.ts';
import { type publishFromOptions, queueLimit } from './method-fields.ts';
import { estimateEventBytes } from './queue-budget.ts';
import { closeSource, type Failure, type IterableSource, SourceReader } from './source-reader.ts';
import { namedPolicyQueueMax } from './subscribe-options.ts';
import { createUnconfirmedError } from './unconfirmed.ts';

type SourceOptions = Resolved<typeof publishFromOptions>;

/** The bus operations that `publishFrom` uses, bound to one topic. */
export interface PublishFromTarget extends Pick<ConfirmWindowDeps, 'clock' | 'publish'> {
  readonly topic: string;
  readonly options: SourceOptions;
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
  /** Returns why the bus has stopped, or `undefined` while it runs. */
  findStopReason(): string | undefined;
}

/** Takes the values of a source, and learns how it has ended. */
interface ValueSink extends Pick<
  PublishFromTarget,
  'clock' | 'hasCapacity' | 'whenCapacity' | 'hasSubscribers' | 'whenSubscribed'
> {
  /** Publishes one value. */
  take(value: unknown): void;
  /** The source has ended, and `overflow` has dropped this many of its values. */
  complete(dropped: number): void;
  fail(error: unknown): void;
}

/** Passes the values of a source to a `ValueSink`. */
interface Feed {
  start(): void;
  close(): void;
}

/**
 * Publishes all values of a source, and resolves when they are confirmed. At the first failure, closes the source and
 * rejects. `createTarget` throws if the options are invalid or the bus has stopped.
 */
export async function publishFrom(
  source: EventSource,
  createTarget: () => PublishFromTarget,
): Promise<PublishFromReport> {
  checkSource(source);
  const target = openTarget(source, createTarget);
  const { topic, options } = target;
  const outcome = new Pending<number>();
  const fail = (error: unknown): void => {
    outcome.reject(error);
    window.close();
    feed.close();
  };
  const onUnconfirmed = (report: ConfirmReport, index: number): void => {
    const details = { ...report, index };
    fail(createUnconfirmedError(topic, details, target.findStopReason()));
  };
  const window = new ConfirmWindow({ ...target, timeoutMs: options.timeoutMs, onUnconfirmed });
  const complete = (dropped: number): void => {
    if (window.isConfirmed) outcome.resolve(dropped);
    else window.whenProgress(() => complete(dropped));
  };
  const sink: ValueSink = {
    ...target,
    take: (value) => window.add(value),
    hasCapacity: () => window.hasCapacity && target.hasCapacity(),
    whenCapacity: (run) => (window.hasCapacity ? target.whenCapacity(run) : window.whenProgress(run)),
    complete,
    fail,
  };
  const feed = isPulled(source) ? createPulledFeed(source, sink, options) : new PushedFeed(source, sink, options);
  const interrupt = ({ code, message, cause }: ClusterError): void =>
    fail(new ClusterError(code, withoutCode(message), { cause, details: { index: window.firstUnconfirmedIndex } }));
  const unlistenStop = target.whenStopped((reason) => interrupt(new ClusterError('stopped', reason)));
  const unlistenAbort = options.signal && onAbort(options.signal, interrupt);
  try {
    feed.start();
    const droppedAtSource = await outcome.promise;
    return { published: window.published, droppedAtSource, receipt: window.receipt };
  } finally {
    window.close();
    unlistenStop();
    unlistenAbort?.();
  }
}

function openTarget(source: EventSource, createTarget: () => PublishFromTarget): PublishFromTarget {
  try {
    return createTarget();
  } catch (error) {
    // This call owns the source, so close it even if the options are invalid.
    if (isIterable(source)) void closeSource(source);
    throw error;
  }
}

/** Reads a source that can be paused. */
function createPulledFeed(source: PulledSource, sink: ValueSink, options: SourceOptions): Feed {
  const { queueMax = 64, waitForSubscribers } = options;
  return new SourceReader(sink.clock, isIterable(source) ? source : readCredit(source, queueMax), {
    whenReady: () => {
      if (waitForSubscribers && !sink.hasSubscribers()) return new Promise((ready) => sink.whenSubscribed(ready));
      return sink.hasCapacity() ? undefined : new Promise((ready) => sink.whenCapacity(ready));
    },
    take: (value) => sink.take(value),
    onEnd: (failure: Failure | undefined) => (failure === undefined ? sink.complete(0) : sink.fail(failure.error)),
  });
}

/**
 * Passes on the values of an Observable. An Observable cannot be paused, so while there is no capacity, values wait in a
 * bounded queue with an overflow policy. The feed completes when the source has completed and the queue is empty.
 *
 * RxJS and other subscriptions call into this class and must not see its errors, such as a stopped bus. They go to the
 * sink, which closes the feed.
 */
class PushedFeed implements Feed {
  readonly #source: Observable<unknown>;
  readonly #sink: ValueSink;
  readonly #overflow: OverflowPolicy;
  readonly #waitsForSubscribers: boolean;
  readonly #queue: BoundedQueue<{ readonly value: unknown; readonly bytes: number }>;
  #queuedBytes = 0;
  #subscription: { unsubscribe(): void } | undefined;
  #dropped = 0;
  readonly #context = captureContext();
  /** True while a `whenCapacity` callback is registered. */
  #isWaiting = false;
  #isComplete = false;
  #isClosed = false;

  constructor(source: Observable<unknown>, sink: ValueSink, { overflow, queueMax, waitForSubscribers }: SourceOptions) {
    if (overflow === 'block') {
      throw new ClusterError('invalid-options', 'overflow: an Observable cannot wait; give an AsyncIterable');
    }
    this.#source = source;
    this.#sink = sink;
    this.#overflow = overflow ?? 'error';
    this.#waitsForSubscribers = waitForSubscribers;
    const defaultQueueMax = overflow === undefined ? queueLimit : namedPolicyQueueMax;
    this.#queue = new BoundedQueue(overflow === 'latest' ? 1 : (queueMax ?? defaultQueueMax));
  }

  start(): void {
    const sink = this.#sink;
    this.#runOrFail(() => {
      if (!this.#waitsForSubscribers || sink.hasSubscribers()) this.#subscribe();
      // Wait for the end of the turn, so that no event arrives before `subscribe` has returned.
      else sink.whenSubscribed(() => sink.clock.afterTurn(() => this.#resume(() => this.start())));
    });
  }

  close(): void {
    this.#isClosed = true;
    this.#subscription?.unsubscribe();
  }

  #subscribe(): void {
    this.#subscription = this.#source.subscribe({
      next: (value) => this.#runOrFail(() => this.#accept(value)),
      error: (error: unknown) => this.#sink.fail(error),
      complete: () => {
        this.#isComplete = true;
        if (this.#queue.size === 0) this.#sink.complete(this.#dropped);
      },
    });
    // A source that emits inside `subscribe` may fail before there is anything to unsubscribe.
    if (this.#isClosed) this.#subscription.unsubscribe();
  }

  /**
   * Continues in the publisher's async context. The callback that ends a wait runs in the context of a subscriber,
   * which must not leak into the published events.
   */
  #resume(run: () => void): void {
    this.#context.runInAsyncScope(() => this.#runOrFail(run));
  }

  #runOrFail(run: () => void): void {
    if (this.#isClosed) return;
    try {
      run();
    } catch (error) {
      this.#sink.fail(error);
    }
  }

  #accept(value: unknown): void {
    const queue = this.#queue;
    if (queue.size === 0 && this.#sink.hasCapacity()) {
      this.#sink.take(value);
      return;
    }
    while (queue.size >= queue.max || this.#queuedBytes >= sourceQueueBytesMax) {
      this.#dropped += 1;
      if (this.#overflow === 'error') {
        throw new ClusterError('overflow', `more than ${queue.size} values of the source are waiting`);
      }
      if (this.#overflow === 'drop-newest') return;
      this.#dequeue();
    }
    const bytes = estimateEventBytes(value);
    queue.push({ value, bytes });
    this.#queuedBytes += bytes;
    this.#waitForCapacity();
  }

  #dequeue(): unknown {
    const queued = this.#queue.shift();
    this.#queuedBytes -= queued?.bytes ?? 0;
    return queued?.value;
  }

  #waitForCapacity(): void {
    if (this.#isWaiting) return;
    this.#isWaiting = true;
    this.#sink.whenCapacity(() => this.#resume(() => this.#drain()));
  }

  #drain(): void {
    this.#isWaiting = false;
    const sink = this.#sink;
    while (this.#queue.size > 0 && sink.hasCapacity()) sink.take(this.#dequeue());
    if (this.#queue.size > 0) this.#waitForCapacity();
    else if (this.#isComplete) sink.complete(this.#dropped);
  }
}

/** Estimated size of the waiting values of an Observable at which its queue is full. */
const sourceQueueBytesMax = 64 * 1024 * 1024;

/** Rejects a string too, because nobody means to publish its characters. */
function checkSource(source: unknown): void {
  if (typeof source === 'object' && source !== null) {
    if (isIterable(source) || isSubscribable(source) || isCredit(source)) return;
  }
  throw optionError(
    'source',
    'give an array or another iterable, an Observable or a source made by fromCredit',
    source,
  );
}

type PulledSource = IterableSource | CreditSource<unknown>;

function isPulled(source: EventSource): source is PulledSource {
  return isIterable(source) || isCredit(source);
}

function isIterable(source: object): source is IterableSource {
  return Symbol.asyncIterator in source || (Symbol.iterator in source && !isSubscribable(source));
}

function isSubscribable(source: object): boolean {
  return 'subscribe' in source && typeof source.subscribe === 'function';
}

function isCredit(source: object): source is CreditSource<unknown> {
  return 'kind' in source && source.kind === 'credit' && 'produce' in source && typeof source.produce === 'function';
}
