import { BoundedQueue } from '../../base/collections/bounded-queue.ts';
import type { Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import { isBadMessage } from '../../base/failures.ts';
import type { Logger } from '../../base/logger.ts';
import type {
  BusEvent,
  BusFault,
  BusFaultKind,
  EventHandler,
  Gap,
  SubscriptionStats,
  SubscriptionTiming,
} from './api.ts';
import type { Counter } from '../../io/metrics/api.ts';
import type { Tracing } from '../../io/metrics/tracing.ts';
import { captureContext } from '../../io/nodejs/async-context.ts';
import {
  endHandler,
  enterHandler,
  type HandlerRun,
  isInsideHandlerOf,
  leaveHandler,
} from '../../io/nodejs/running-handlers.ts';
import { traceHandler } from './bus-spans.ts';
import { OwnEvent, type SharedEvent } from './event.ts';
import { Barrier } from './barrier.ts';
import type { HandlerMeter } from './handler-meter.ts';
import type { Progress } from './machine/group.ts';
import { instantProgress, MemberProgress } from './member-progress.ts';
import { defaultConcurrency, queueLimit } from './method-fields.ts';
import type { QueueBudget } from './queue-budget.ts';
import { type SettleCallbacks, type SharedResult, SubscriberState, type QueuedEvent } from './subscriber-state.ts';
import { hasOwnLane, type ResolvedSubscribeOptions } from './subscribe-options.ts';
import { isThenable } from '../../base/thenable.ts';
import type { SubscriptionFilter } from './subscription-filter.ts';
import { toUnsendable } from './unconfirmed.ts';

/** The services of the bus that all its subscriptions share. */
export interface SubscriberHost {
  readonly clock: Clock;
  readonly budget: QueueBudget;
  /** The name of this node, which is the `source` of its own events. */
  readonly self?: string;
  tracing?: Tracing | undefined;
  /** Reports an error that no caller can catch. MUST NOT throw. */
  onFault(fault: BusFault): void;
  /** Counts events that were dropped because a queue was full or the subscription ended. */
  readonly dropped?: Counter | undefined;
  readonly log?: Pick<Logger, 'warn'> | undefined;
  /** Called when an application handler finishes. Set only while the node is stopping. */
  onProgress?: (() => void) | undefined;
  /** Called when the queue is full and the policy is `error`. The host must end the subscription. */
  onOverflow(subscriber: Subscriber, error: ClusterError): void;
}

/**
 * One subscription on this node: its handler, concurrency limit and queue. `LocalDelivery` passes events to `offer`,
 * whether they come from this node or another.
 *
 * An event starts synchronously if fewer than `concurrency` handlers are running, nothing is queued, and the
 * previous priority has finished. Otherwise it waits in a queue, which `queueMax` and the `QueueBudget` limit, and to
 * which the `overflow` policy applies. A synchronous handler on its own never needs the queue. Because a node may have a million
 * subscriptions, the queue and other rarely needed fields are in the lazily created `SubscriberState`.
 *
 * Invariants:
 * - Handlers start in the order in which the events were offered.
 * - Every received event is eventually counted as exactly one of `handled`, `failed` and `dropped`, and releases its
 *   hold on `done` exactly once.
 * - Errors of the handler go to the host, never to the caller of `offer`.
 * - No handler starts after `stop`.
 */
export class Subscriber implements SubscriptionStats {
  /** Only `LocalDelivery.keepLocal` replaces the options. */
  options: ResolvedSubscribeOptions;
  /** Creation order within this bus, which the strategy `oldest` compares. */
  readonly order: number;
  received = 0;
  handled = 0;
  /** True if the handler gets the `SharedEvent` itself, because nothing is decoded or captured. */
  #usesSharedEvent: boolean;
  #filter: SubscriptionFilter;
  readonly #handler: EventHandler;
  readonly #host: SubscriberHost;
  #state: SubscriberState | undefined;
  #stopped = false;

  constructor(host: SubscriberHost, handler: EventHandler, setup: SubscriberSetup) {
    this.#host = host;
    this.#handler = handler;
    this.options = setup.options;
    this.order = setup.order;
    this.#filter = setup.filter;
    this.#usesSharedEvent = usesSharedEvent(setup.options, setup.filter);
    if (setup.onEnd !== undefined) this.state.onEnd = setup.onEnd;
    if (setup.meter !== undefined) this.state.meter = setup.meter;
    const { concurrency, isBuiltIn } = setup.options;
    if (concurrency < defaultConcurrency && isBuiltIn !== true) this.state.trackedSince = host.clock.now();
  }

  get filter(): SubscriptionFilter {
    return this.#filter;
  }

  set filter(filter: SubscriptionFilter) {
    this.#filter = filter;
    this.#usesSharedEvent = usesSharedEvent(this.options, filter);
  }

  /**
   * True if the subscription needs no special routing: it has no group, and gets the events of both this node (`local`)
   * and others (`broker`). It also has neither the option `only`, which restricts a topic segment to a set of values,
   * nor `overflow: 'block'`, which needs a dedicated channel (*lane*) from each peer.
   */
  get isPlain(): boolean {
    const { local, broker, group } = this.options;
    if (!local || !broker || group !== undefined || hasOwnLane(this.options)) return false;
    // Check the flag first, which saves reading the filter. `only` restricts a captured segment, and a subscription
    // that uses the shared event has no captures.
    return this.#usesSharedEvent || this.#filter.only === undefined;
  }

  /** Created on first use; most subscriptions never need it. */
  get state(): SubscriberState {
    return (this.#state ??= new SubscriberState());
  }

  get dropped(): number {
    return this.#state?.dropped ?? 0;
  }

  get failed(): number {
    return this.#state?.failed ?? 0;
  }

  get timing(): SubscriptionTiming | undefined {
    return this.#state?.meter?.read();
  }

  /** Increases by one with each update of the filter. */
  get revision(): number {
    return this.#state?.revision ?? 0;
  }

  /** Called once when the bus or the `error` policy ends the subscription. */
  get onEnd(): SubscriberSetup['onEnd'] {
    return this.#state?.onEnd;
  }

  get id(): string {
    return this.options.id ?? `subscription-${this.order}`;
  }

  get queued(): number {
    return this.#state?.queue?.size ?? 0;
  }

  /** Number of events that are queued or running, which the strategy `least-pending` compares. */
  get inFlight(): number {
    return (this.#state?.running ?? 0) + this.queued;
  }

  /** Meaningful only in a `least-pending` group. */
  get progress(): Progress | undefined {
    return this.#state?.progress ?? (this.handled > 0 ? instantProgress : undefined);
  }

  get stopped(): boolean {
    return this.#stopped;
  }

  get isLeaving(): boolean {
    return this.#state?.isLeaving === true;
  }

  /** Marks that the node is stopping, so that the group's events go to members on other nodes, if there are any. */
  leave(): void {
    if (this.options.group !== undefined) this.state.isLeaving = true;
  }

  /**
   * Number of events that the subscription could accept now without dropping one. It includes the extra queue slots for
   * dedicated lanes (`laneCapacity`), and excludes the slots that are `reserved` for events in transit from other
   * nodes.
   */
  get capacity(): number {
    const { concurrency, queueMax } = this.options;
    const state = this.#state;
    if (state === undefined) return concurrency + queueMax;
    return concurrency - state.running + queueMax + state.laneCapacity - this.queued - state.reserved;
  }

  /** True if a local publisher may add one more event. Queue slots that are set aside for other nodes do not count. */
  get hasCapacity(): boolean {
    return this.capacity > (this.#state?.laneCapacityWithheld ?? 0);
  }

  /**
   * Accepts an event, or returns false if it is dropped or the subscription has stopped. A publisher can mark an event
   * to skip this subscription, because it delivers the event by other means. That counts as accepted.
   *
   * A `Barrier` is a countdown latch: `hold` adds a count, and `settle`, `failAsInvalid` or `failAsDropped` releases
   * one. The handler starts only after `previousPriority` has opened, which is when the subscriptions with an earlier
   * priority have handled the event. The publisher or the next priority waits on `done`: an accepted event adds one
   * count to it and releases that exactly once, whatever happens to the event.
   */
  offer(event: SharedEvent, previousPriority?: Barrier, done?: Barrier): boolean {
    if (this.#stopped) return false;
    if (event.isBypassing(this.options.id)) return true;
    this.received += 1;
    done?.hold();
    const handlerEvent = this.#usesSharedEvent ? event : this.#toOwnEvent(event);
    if (handlerEvent === undefined) {
      done?.settle(false);
      return false;
    }
    const state = this.#state;
    const mayStart = state === undefined || (state.running < this.options.concurrency && this.queued === 0);
    if (mayStart && (previousPriority === undefined || previousPriority.isOpen)) {
      this.#run(handlerEvent, done);
      return true;
    }
    return this.#enqueue(
      {
        event: handlerEvent,
        context: captureContext(),
        bytes: this.#measure(event),
        expiresAt: event.expiresAt,
        revision: this.revision,
        arrivedAt: state?.meter?.stamp(),
        before: previousPriority,
        done,
      },
      event.hasReservedSpace,
    );
  }

  /**
   * Like `offer`, for an event whose publisher waits on `done`. Only a subscription with the role `awaited` holds that
   * barrier or reports a drop. `tier` is the barrier for which the next priority waits, whatever the role.
   */
  offerConfirmed(event: SharedEvent, done: Barrier, previousPriority?: Barrier, tier?: Barrier): boolean {
    const { role, id, group } = this.options;
    if (event.isBypassing(id)) return true;
    if (this.#stopped) {
      // An earlier handler has stopped the subscription. If its group had chosen it, no other member gets the event.
      if (group !== undefined && role === 'awaited') done.addDrop();
      return false;
    }
    if (role !== 'tap') done.hasSubscriber = true;
    if (role !== 'awaited') {
      this.offer(event, previousPriority, tier);
      return true;
    }
    if (this.#wouldWaitForItself(event)) {
      const isAccepted = this.offer(event, previousPriority, tier);
      if (!isAccepted) done.addDrop();
      return isAccepted;
    }
    if (tier === undefined) return this.offer(event, previousPriority, done);
    const handled = new Barrier(done.isPaced);
    done.include(handled);
    tier.include(handled);
    const isAccepted = this.offer(event, previousPriority, handled);
    handled.settle(true);
    return isAccepted;
  }

  /** True if a handler of this subscription publishes the event, and the event may need the slot of that handler. */
  #wouldWaitForItself(event: SharedEvent): boolean {
    const state = this.#state;
    if (state === undefined || state.running === 0) return false;
    if (!isInsideHandlerOf(this)) {
      // The publisher may be a handler that is not tracked, so track all further ones.
      if (state.trackedSince !== undefined && event.source === this.#host.self) state.trackedRunsLeft = Infinity;
      return false;
    }
    state.trackedRunsLeft = Infinity;
    return state.running >= this.options.concurrency || this.queued > 0;
  }

  /** Calls `run` once when there is capacity again, or when the subscription has stopped. */
  whenCapacity(run: () => void): void {
    if (this.#stopped || this.hasCapacity) run();
    else (this.state.capacityWaiters ??= []).push(run);
  }

  /** Reports events that were lost before they reached this node to `onGap`. */
  reportGap(gap: Gap): void {
    this.#callListener(() => this.options.onGap?.(gap));
  }

  /** Calls `run` once when no handler runs and no event waits. */
  whenIdle(run: () => void): void {
    if (this.inFlight === 0) run();
    else (this.state.idleWaiters ??= []).push(run);
  }

  /** Like `whenIdle`, except that a handler which disposes its own subscription does not wait for itself. */
  whenFinished(run: () => void): void {
    if (isInsideHandlerOf(this)) run();
    else this.whenIdle(run);
  }

  /** Ends the subscription: no handler is called any more, and waiting events count as dropped. */
  stop(): void {
    if (this.#stopped) return;
    this.#stopped = true;
    for (let queued = this.#dequeue(); queued !== undefined; queued = this.#dequeue()) this.#drop(queued);
    this.#notifyCapacity();
    if (this.inFlight === 0) this.#notifyIdle();
  }

  #toOwnEvent(event: SharedEvent): BusEvent | undefined {
    const { decode } = this.options;
    if (decode === undefined) return new OwnEvent(event, event.value, this.filter.patterns);
    try {
      return new OwnEvent(event, decode(event.value), this.filter.patterns);
    } catch (error) {
      this.#countDropped();
      this.#reportError('decode', error, event.topic);
      return undefined;
    }
  }

  #run(event: BusEvent, done: Barrier | undefined): void {
    let result: unknown;
    let isAsync: boolean;
    const run = this.#state === undefined ? undefined : this.#track(this.#state, done !== undefined);
    try {
      if (done === undefined && this.#host.tracing === undefined) result = this.#handler(event);
      else result = this.#runTracedOrAwaited(event, done !== undefined);
      isAsync = result instanceof Promise || isThenable(result);
    } catch (error) {
      if (run !== undefined) leaveHandler(run);
      endHandler(run);
      this.#fail(event.topic, error, done);
      return;
    }
    if (run !== undefined) leaveHandler(run);
    if (isAsync) {
      this.#awaitHandler(result, event.topic, done, run);
      return;
    }
    endHandler(run);
    this.handled += 1;
    done?.settle(true);
  }

  #awaitHandler(result: unknown, topic: string, done: Barrier | undefined, run: HandlerRun | undefined): void {
    const { state } = this;
    state.running += 1;
    if (this.options.group?.strategy === 'least-pending') {
      state.progress ??= new MemberProgress(this.#host.clock);
      state.progress.begin();
    }
    // A handler may return the same promise for many events. For example, a stream stores a batch of events with one
    // write, and returns the promise of that write for each. The first event waits in `#awaitResult`, and all further
    // ones share one callback. This needs a native promise. `#awaitResult` wraps any other in `Promise.resolve`, which
    // delays its callback, so the first event would finish after the others.
    if (result === state.lastResult && isNativePromise(result)) {
      const sharedResult = (state.sharedResult ??= this.#awaitShared(result));
      sharedResult.topics.push(topic);
      sharedResult.barriers.push(done);
      if (run !== undefined) sharedResult.runs.push(run);
    } else this.#awaitResult(result, topic, done, run);
  }

  /** Waits for a handler's promise. An async function would allocate one more promise per event. */
  #awaitResult(result: unknown, topic: string, barrier: Barrier | undefined, run: HandlerRun | undefined): void {
    const { state } = this;
    state.lastResult = result;
    state.sharedResult = undefined;
    const { onHandled, onFailed } =
      barrier === undefined && run === undefined && state.settleCallbacks?.topic === topic
        ? state.settleCallbacks
        : this.#createSettleCallbacks(topic, barrier, run);
    // A promise of another library may throw in `then`, or settle twice.
    void (isNativePromise(result) ? result : Promise.resolve(result)).then(onHandled, onFailed);
  }

  /**
   * Creates the callbacks for a handler's promise. Without a barrier or tracking they depend only on the topic, so they
   * are cached for the next event, and `onHandled` is reused even for another topic.
   */
  #createSettleCallbacks(topic: string, barrier: Barrier | undefined, run: HandlerRun | undefined): SettleCallbacks {
    const { state } = this;
    const isReusable = barrier === undefined && run === undefined;
    const onHandled = isReusable ? state.settleCallbacks?.onHandled : undefined;
    const callbacks: SettleCallbacks = {
      topic,
      onHandled: onHandled ?? this.#createOnHandled(barrier, run),
      onFailed: (error) => {
        endHandler(run);
        this.#clearLastResult();
        this.#onHandlerEnded();
        this.#fail(topic, error, barrier);
      },
    };
    if (isReusable) state.settleCallbacks = callbacks;
    return callbacks;
  }

  #createOnHandled(barrier: Barrier | undefined, run: HandlerRun | undefined): () => void {
    return () => {
      endHandler(run);
      this.#clearLastResult();
      this.#succeed(barrier);
    };
  }

  /**
   * Waits for a promise on behalf of all further events that return it, so that they need no promises or closures of
   * their own.
   */
  #awaitShared(result: Promise<unknown>): SharedResult {
    const sharedResult: SharedResult = { topics: [], barriers: [], runs: [] };
    void result.then(
      () => {
        for (const run of sharedResult.runs) endHandler(run);
        for (const barrier of sharedResult.barriers) this.#succeed(barrier);
        return undefined;
      },
      (error: unknown) => {
        for (const run of sharedResult.runs) endHandler(run);
        for (const [at, topic] of sharedResult.topics.entries()) {
          this.#onHandlerEnded();
          this.#fail(topic, error, sharedResult.barriers[at]);
        }
      },
    );
    return sharedResult;
  }

  /**
   * Stops sharing the last promise. The callback of the first event that returned it runs before the shared callback
   * and calls this, so no new event can join the shared list while that list is being finished.
   */
  #clearLastResult(): void {
    const { state } = this;
    state.lastResult = state.sharedResult = undefined;
  }

  #succeed(done: Barrier | undefined): void {
    this.handled += 1;
    this.#onHandlerEnded();
    done?.settle(true);
  }

  #track(state: SubscriberState, isAwaited: boolean): HandlerRun | undefined {
    const isTracked = state.takeTrackedRun(this.#host.clock) && this.options.isBuiltIn !== true;
    return isTracked ? enterHandler(this, isAwaited) : undefined;
  }

  #runTracedOrAwaited(event: BusEvent, isAwaited: boolean): unknown {
    const { tracing } = this.#host;
    // The internal option `awaited` is an alternative handler for events whose result somebody waits for.
    const handler = (isAwaited ? this.options.awaited : undefined) ?? this.#handler;
    if (tracing === undefined) return handler(event);
    return traceHandler(tracing, { kind: 'consumer', id: this.id, filter: this.#filter }, event, handler);
  }

  #onHandlerEnded(): void {
    const { state } = this;
    state.running -= 1;
    this.#advance();
    state.progress?.finish(this.#host.clock.now(), state.running === 0);
  }

  /** Starts queued events, and notifies those who wait for capacity, idleness or progress. */
  #advance(): void {
    const { state } = this;
    this.#startQueued();
    if (state.capacityWaiters !== undefined && this.hasCapacity) this.#notifyCapacity();
    if (state.idleWaiters !== undefined && this.inFlight === 0) this.#notifyIdle();
    state.onProgress?.();
    if (this.#host.onProgress !== undefined && this.options.isBuiltIn !== true) this.#host.onProgress();
  }

  #fail(topic: string, error: unknown, done: Barrier | undefined): void {
    this.state.failed += 1;
    const { reportsFailures, awaited } = this.options;
    if (reportsFailures !== true) this.#reportError('handler', error, topic);
    if (done === undefined || !isBadMessage(error)) {
      done?.settle(false);
      return;
    }
    // Only a stream has both options. Its publisher gets the same error as if the stream were on another node.
    if (reportsFailures === true && awaited !== undefined) done.unsendable = toUnsendable(error);
    done.failAsInvalid();
  }

  #reportError(kind: BusFaultKind, thrown: unknown, topic?: string): void {
    const error = ClusterError.from(thrown, kind === 'decode' ? 'invalid-value' : 'handler-failed');
    this.#host.onFault({ kind, subscription: this.id, topic, error });
  }

  /**
   * Queues an event, and applies the overflow policy. `hasReservedSpace` means that queue space was reserved for the
   * event before another node sent it.
   */
  #enqueue(queued: QueuedEvent, hasReservedSpace: boolean): boolean {
    const { overflow, queueMax } = this.options;
    const { state } = this;
    const queue = (state.queue ??= new BoundedQueue(overflow === 'block' ? queueMax + laneCapacityMax : queueLimit));
    const isFull = overflow === 'block' ? !hasReservedSpace && !this.hasCapacity : this.#isOverLimit(queued);
    if (isFull && !this.#makeRoom(queued)) {
      this.#dropForCapacity(queued);
      if (overflow === 'error') this.#overflow();
      return false;
    }
    // The publisher of an evicted event may have stopped the subscription, and a peer may exceed its credit.
    if (this.#stopped || !queue.push(queued)) {
      this.#drop(queued);
      return false;
    }
    state.queuedBytes += queued.bytes;
    this.#host.budget.charge(queued.bytes);
    if (queue.size === longQueueSize) state.hasLongQueue = true;
    if (queued.before !== undefined && !queued.before.isOpen) queued.before.whenOpen(() => this.#advance());
    return true;
  }

  #measure(event: SharedEvent): number {
    // The credit of its lanes limits a `block` subscription, which must take every event that has credit.
    return this.options.overflow === 'block' ? 0 : this.#host.budget.measure(event);
  }

  #isOverLimit({ bytes, done }: QueuedEvent): boolean {
    if (this.queued >= this.options.queueMax && done?.isPaced !== true) return true;
    return !this.#host.budget.allows(this.state.queuedBytes, bytes);
  }

  /** Drops the oldest events to make room for a new one. Returns false if the policy keeps them. */
  #makeRoom({ bytes }: QueuedEvent): boolean {
    const { overflow } = this.options;
    if (overflow !== 'drop-oldest' && overflow !== 'latest') return false;
    for (let oldest = this.#dequeue(); oldest !== undefined; oldest = this.#dequeue()) {
      this.#dropForCapacity(oldest);
      if (this.#host.budget.allows(this.state.queuedBytes, bytes)) break;
    }
    return true;
  }

  #dequeue(): QueuedEvent | undefined {
    const state = this.#state;
    const queued = state?.queue?.shift();
    if (state === undefined || queued === undefined) return undefined;
    state.queuedBytes -= queued.bytes;
    this.#host.budget.release(queued.bytes);
    if (state.hasLongQueue && this.queued === 0) {
      state.hasLongQueue = false;
      state.queue?.clear();
    }
    return queued;
  }

  #overflow(): void {
    const error = new ClusterError('overflow', `more than ${this.queued} events waited for subscription ${this.id}`);
    this.#host.onOverflow(this, error);
  }

  /** Starts queued events in order. An event whose barrier is closed blocks those behind it. */
  #startQueued(): void {
    const state = this.#state;
    const queue = state?.queue;
    if (state === undefined || queue === undefined) return;
    while (!this.#stopped && state.running < this.options.concurrency) {
      const next = queue.peek();
      if (next === undefined || (next.before !== undefined && !next.before.isOpen)) return;
      this.#dequeue();
      if (this.#isStale(next)) {
        this.#drop(next);
        continue;
      }
      // `running` is raised during the call below, so that an event which the handler publishes to its own subscription
      // respects `concurrency`. `offer` need not do that: it runs inside `LocalDelivery`, which defers the events
      // that handlers publish.
      if (next.arrivedAt !== undefined) state.meter?.waited(next.arrivedAt);
      state.running += 1;
      try {
        // oxlint-disable-next-line typescript/unbound-method -- Its object is the next argument.
        next.context.runInAsyncScope(this.#run, this, next.event, next.done);
      } finally {
        state.running -= 1;
      }
    }
  }

  /** True if a queued event has expired, or no longer matches after an update of the filter. */
  #isStale(queued: QueuedEvent): boolean {
    if (queued.expiresAt !== undefined && this.#host.clock.now() > queued.expiresAt) return true;
    return queued.revision !== this.revision && !this.filter.accepts(queued.event.topic);
  }

  #drop(queued: QueuedEvent): void {
    this.#countDropped();
    queued.done?.failAsDropped();
  }

  #dropForCapacity(queued: QueuedEvent): void {
    this.#drop(queued);
    if (!this.options.warnsOfDrops) return;
    const { state } = this;
    const now = this.#host.clock.now();
    if (state.warnedAt !== undefined && now - state.warnedAt < warnEveryMs) return;
    state.warnedAt = now;
    const fields = { topic: queued.event.topic, subscription: this.id, dropped: state.dropped };
    this.#host.log?.warn(dropWarning, fields);
  }

  #countDropped(): void {
    const { state } = this;
    state.dropped += 1;
    this.#host.dropped?.add();
    const { onDropped } = this.options;
    if (onDropped === undefined) return;
    state.droppedUnreported += 1;
    if (state.droppedUnreported > 1) return;
    // Report once per turn, so that many drops cause few calls.
    this.#host.clock.afterTurn(() => {
      const count = state.droppedUnreported;
      state.droppedUnreported = 0;
      this.#callListener(() => onDropped(count));
    });
  }

  #callListener(call: () => unknown): void {
    try {
      const result = call();
      if (isThenable(result)) Promise.resolve(result).catch((error: unknown) => this.#reportError('listener', error));
    } catch (error) {
      this.#reportError('listener', error);
    }
  }

  #notifyIdle(): void {
    const state = this.#state;
    const waiters = state?.idleWaiters;
    if (state === undefined || waiters === undefined) return;
    state.idleWaiters = undefined;
    for (const run of waiters) run();
  }

  #notifyCapacity(): void {
    const state = this.#state;
    const waiters = state?.capacityWaiters;
    if (state === undefined || waiters === undefined) return;
    state.capacityWaiters = undefined;
    for (const run of waiters) run();
  }
}

function isNativePromise(value: unknown): value is Promise<unknown> {
  return value instanceof Promise && value.constructor === Promise;
}

function usesSharedEvent({ decode }: ResolvedSubscribeOptions, { hasCaptures }: SubscriptionFilter): boolean {
  return decode === undefined && !hasCaptures;
}

export interface SubscriberSetup {
  readonly options: ResolvedSubscribeOptions;
  readonly order: number;
  readonly filter: SubscriptionFilter;
  readonly onEnd?: SubscriberState['onEnd'];
  readonly meter?: HandlerMeter | undefined;
}

const warnEveryMs = 60_000;

const dropWarning =
  'a subscription is full and drops events: make its handler faster, raise its concurrency or queueMax, send with publishFrom, or set overflow to drop-oldest to accept the loss';

/** Number of events from which a queue frees its ring buffer when it is empty again. */
const longQueueSize = 2048;

/**
 * Maximum number of extra queue slots that a `block` subscription has for other nodes. Each peer adds space for one
 * batch of up to 64 events, so this is enough for a thousand peers.
 */
const laneCapacityMax = 65_536;
