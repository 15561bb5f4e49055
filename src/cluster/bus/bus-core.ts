import type { Observable } from 'rxjs';
import { filter as filterItems } from 'rxjs/internal/operators/filter';
import { onAbort } from '../../base/abort-listener.ts';
import { thrownToFields } from '../../base/handler-bugs.ts';
import { ClusterError } from '../../base/errors.ts';
import { LimitedLog } from '../../base/limited-log.ts';
import { Listeners, type Unlisten } from '../../base/listeners.ts';
import { silentLogger } from '../../base/logger.ts';
import { checkFunction } from '../../base/option-checks.ts';
import { isThenable } from '../../base/thenable.ts';
import { TimerWheel } from '../../base/time/timer-wheel.ts';
import { drawUnit } from '../../base/random.ts';
import { WarningLog } from '../../base/warning-log.ts';
import { readHeapLimit } from '../../io/nodejs/read-heap.ts';
import type {
  BusEvent,
  BusFault,
  BusSubscription,
  ConfirmOptions,
  ConfirmReport,
  CurrentGroupStrategy,
  EventHandler,
  OnlyValues,
  PublishOptions,
  Receipt,
  RequestManyOptions,
  RequestOptions,
  SubscribeOptions,
} from './api.ts';
import { Admission } from './admission.ts';
import { Audience } from './audience.ts';
import { withoutMeta } from '../rpc/context-meta.ts';
import type { NodeContexts } from '../rpc/node-contexts.ts';
import { noteFailedRequest } from '../rpc/server-errors.ts';
import { aroundDelivery, type BusBypass, type SinkOptions } from './bypass.ts';
import { type ConfirmDeps, publishConfirmed, startConfirmation } from './confirm.ts';
import { createBypass } from './create-bypass.ts';
import { Dispatcher } from './dispatcher.ts';
import type {
  BusRespondHandler,
  EventBus,
  EventBusDeps,
  EventBusOptions,
  EventSource,
  PublishFromReport,
  SubscriptionInfo,
  Undelivered,
} from './event-bus.ts';
import { findReceiverVersion, VersionMismatches } from './event-version.ts';
import { explainSubscriptions, type Explanation, nameMembers } from './explain.ts';
import { GroupElection } from './group-election.ts';
import { type AccessRequest, type BusHooks, hookHandler, isAllowedBy } from './hooks.ts';
import { HandlerMeter } from './handler-meter.ts';
import type { BusLinkInfo } from './link-info.ts';
import { LocalDelivery } from './local-delivery.ts';
import {
  confirmOptions,
  type PublishFromOptions,
  publishFromOptions,
  publishOptions,
  requestManyOptions,
  requestOptions,
  type TapOptions,
  tapOptions,
} from './method-fields.ts';
import { createObservable, type BusObservable } from './observe.ts';
import type { Outlet } from './outlet.ts';
import { checkPlainOptions, checkValueList, noOptions, readEventOptions } from './publish-options.ts';
import { QueueBudget } from './queue-budget.ts';
import { Publisher } from './publisher.ts';
import { publishFrom, type PublishFromTarget } from './publish-from.ts';
import { createDroppedCounter } from './bus-metrics.ts';
import { BusRequests } from './bus-requests.ts';
import type { Tracing } from '../../io/metrics/tracing.ts';
import { traceSend } from './bus-spans.ts';
import { Followers } from './followers.ts';
import { Responder } from './responder.ts';
import {
  builtIn,
  noSubscribeOptions,
  onlyWatches,
  type ResolvedSubscribeOptions,
  resolveSubscribeOptions,
} from './subscribe-options.ts';
import { validateValue } from '../../io/codec/validate-value.ts';
import { validatorKey } from './schema.ts';
import { SourceCapacity } from './source-capacity.ts';
import { Subscriber, type SubscriberHost } from './subscriber.ts';
import { SubscriptionHandle, type SubscriptionOwner } from './subscription.ts';
import { createSubscriptionFilter } from './subscription-filter.ts';

export interface BusCoreDeps extends EventBusDeps {
  /**
   * Propagates *request contexts*, which carry metadata (`meta`) from a handler to what it sends, and runs middleware.
   * Present only on a node with the option `context` or `middleware`.
   */
  readonly contexts?: NodeContexts | undefined;
}

/**
 * The event bus of one node. The application and the features call it, directly or through the views of
 * `createContextBus` and `createBuiltInBus`.
 *
 * It owns the lifecycle of subscriptions and responders, and delegates the rest: `Admission` validates new ones,
 * `Publisher` routes events, `LocalDelivery` runs local handlers, and `BusRequests` handles requests. The `Outlet`
 * connects it to other nodes, and is absent in a bus without a cluster.
 *
 * The bus runs from its construction until `end`. After that, publishing, subscribing and requesting fail with
 * `stopped`. Invariants:
 * - Adding, updating or closing a subscription updates `delivery`, `followers`, `audience.revision` and the outlet in
 *   the same synchronous step.
 * - The outlet is notified only of subscriptions and responders with the option `broker`, which means that they accept
 *   events or requests from other nodes.
 * - Errors of handlers and listeners go to `onFault`, and are never thrown to a publisher.
 */
export class BusCore implements EventBus {
  readonly delivery: LocalDelivery;
  readonly requests: BusRequests;
  /** Lets a feature publish an event while skipping the subscriptions to which it delivers that event itself. */
  readonly bypass: BusBypass;
  /** Lets a frequent sender check whether a topic has any subscriber. */
  readonly audience: Audience;
  /** The subscriptions to traces and logs, which nodes produce only on demand. */
  readonly followers: Followers = new Followers();
  readonly versionMismatches: VersionMismatches;
  tracing: Tracing | undefined;
  readonly #deps: BusCoreDeps;
  readonly #hooks: BusHooks;
  readonly #outlet: Outlet | undefined;
  readonly #election: GroupElection;
  readonly #publisher: Publisher;
  readonly #errorListeners = new Listeners<BusFault>();
  readonly #undeliveredListeners = new Listeners<Undelivered>();
  /** Callbacks of pending waits, called with the reason when the bus stops. */
  readonly #stopListeners = new Listeners<string>();
  readonly #subscribers = new Set<Subscriber>();
  /** For each subscription and responder with a `signal`, the function that stops listening to it. */
  readonly #abortListeners = new Map<Subscriber | Responder, Unlisten>();
  readonly #admission: Admission;
  /** Tells `publishFrom` whether the subscribers of a topic can take more events. */
  readonly #capacity: SourceCapacity;
  /** Deadlines of confirmed publishes. */
  readonly #deadlines: TimerWheel;
  readonly #confirmDeps: ConfirmDeps;
  /** The services that all subscriptions and responders of this bus share. */
  readonly #subscriberHost: SubscriberHost;
  readonly #subscriberOwner: SubscriptionOwner<Subscriber>;
  readonly #responderOwner: SubscriptionOwner<Responder>;
  #onPublished: ((topic: string) => void) | undefined;
  #stopped = false;
  #stopReason = 'the bus is stopped';

  constructor(deps: BusCoreDeps, options: EventBusOptions, makeOutlet?: (core: BusCore) => Outlet) {
    Reflect.defineProperty(globalThis, validatorKey, { value: validateValue, configurable: true });
    this.#deps = deps;
    this.#hooks = options.hooks ?? {};
    this.delivery = new LocalDelivery(deps.random);
    this.#deadlines = new TimerWheel(deps.clock);
    const findStopReason = (): string | undefined => (this.#stopped ? this.#stopReason : undefined);
    this.#confirmDeps = { clock: deps.clock, deadlines: this.#deadlines, self: deps.self.name, findStopReason };
    const checkValues = options.checkValues ?? false;
    const inspectsEveryPublish = checkValues || (this.#hooks.onPublish ?? this.#hooks.allow) !== undefined;
    this.audience = new Audience({
      delivery: this.delivery,
      outlet: () => this.#outlet,
      isObserved: () => inspectsEveryPublish || this.#stopped || (this.tracing ?? this.#onPublished) !== undefined,
    });
    this.#outlet = makeOutlet?.(this);
    const { logger = silentLogger } = deps;
    const warnings = new WarningLog(deps.clock, logger);
    this.versionMismatches = new VersionMismatches(deps.clock, logger);
    this.#admission = new Admission({ self: deps.self.name, hooks: this.#hooks, outlet: this.#outlet, warnings });
    this.#capacity = new SourceCapacity(this.delivery, this.#outlet);
    const shared = { ...deps, delivery: this.delivery, outlet: this.#outlet, hooks: this.#hooks };
    this.#election = new GroupElection(shared);
    const dispatcher = new Dispatcher({ ...shared, election: this.#election });
    this.#publisher = new Publisher({ ...shared, dispatcher, checkValues });
    this.requests = new BusRequests({ ...shared, checkValues });
    this.bypass = createBypass({
      ...this.#confirmDeps,
      core: this,
      audience: this.audience,
      publisher: this.#publisher,
      dispatcher,
      election: this.#election,
      hooks: this.#hooks,
      checkRunning: () => (this.#stopped ? this.#throwStopped() : undefined),
    });
    this.#subscriberHost = {
      clock: deps.clock,
      self: deps.self.name,
      budget: new QueueBudget(deps.heapLimitBytes ?? readHeapLimit()),
      tracing: undefined,
      dropped: createDroppedCounter(deps.metrics),
      log: deps.logger && new LimitedLog(deps.logger, deps.clock),
      onFault: (fault) => this.reportFault(fault),
      onOverflow: (subscriber, error) => {
        this.#closeSubscription(subscriber);
        this.reportFault({ kind: 'overflow', subscription: subscriber.id, topic: undefined, error });
        subscriber.onEnd?.(error);
      },
    };
    const owner = {
      clock: deps.clock,
      whenKnown: (done: () => void) => this.whenKnown(done),
      whenStopped: (run: (reason: string) => void) => this.#whenStopped(run),
    };
    this.#subscriberOwner = {
      ...owner,
      update: (subscriber, patterns, only) => this.#updateSubscriber(subscriber, patterns, only),
      stop: (subscriber) => this.#closeSubscription(subscriber),
    };
    this.#responderOwner = {
      ...owner,
      update: (responder, patterns, only) => this.#updateResponder(responder, patterns, only),
      stop: (responder) => this.#closeResponder(responder),
    };
  }

  /**
   * Callback that counts published events by topic. It is not a subscription, so receipts and publishers do not notice
   * it. MUST NOT throw.
   */
  get onPublished(): ((topic: string) => void) | undefined {
    return this.#onPublished;
  }

  set onPublished(count: ((topic: string) => void) | undefined) {
    if (count !== this.#onPublished) this.audience.revision += 1;
    this.#onPublished = count;
  }

  publish(topic: string, value: unknown, given: PublishOptions = noOptions): Receipt {
    if (this.#stopped) this.#throwStopped();
    const options = given === noOptions ? given : this.#readForPublish(given);
    const { tracing } = this;
    const receipt =
      tracing === undefined
        ? this.#publisher.publish(topic, value, options)
        : this.#publishTraced(tracing, topic, value, options);
    if (this.#onPublished !== undefined) this.#onPublished(topic);
    return receipt;
  }

  #readForPublish(given: PublishOptions): PublishOptions {
    const isPlain = checkPlainOptions(given) && withoutMeta(given) === given;
    return isPlain ? given : this.#read(publishOptions, 'publish', given);
  }

  /**
   * Reads the options of a method that sends. It also keeps the application from sending the header that carries the
   * metadata of a request context, for example by forwarding the headers of an event that it has received. The header
   * stays in two cases: on a node with contexts, where the application's view of the bus has already replaced it, and if
   * a built-in feature sends the event.
   */
  #read<Options extends PublishOptions>(
    declared: { read(method: string, options: unknown): Options },
    method: string,
    given: PublishOptions | undefined,
  ): Options {
    const options = readEventOptions(declared, method, given);
    const stripped = withoutMeta(options);
    return stripped === options || this.#deps.contexts !== undefined || (given && builtIn in given)
      ? options
      : stripped;
  }

  #publishTraced(tracing: Tracing, topic: string, value: unknown, options: PublishOptions): Receipt {
    return traceSend(tracing, { operation: 'publish', topic, options }, (traced) =>
      this.#publisher.publish(topic, value, traced),
    );
  }

  /** Enables or disables tracing. */
  setTracing(tracing: Tracing | undefined): void {
    this.tracing = tracing;
    this.#subscriberHost.tracing = tracing;
    this.audience.revision += 1;
  }

  /** Sets the single listener that is called whenever an application handler finishes. */
  listenProgress(listener: () => void): void {
    this.#subscriberHost.onProgress = listener;
  }

  broadcast(pattern: string, value: unknown, options: PublishOptions = noOptions): Receipt {
    if (this.#stopped) this.#throwStopped();
    return this.#publisher.broadcast(pattern, value, this.#read(publishOptions, 'broadcast', options));
  }

  publishMany(topic: string, values: Iterable<unknown>, options: PublishOptions = noOptions): Receipt {
    checkValueList(values);
    // Validate the options even if the list is empty.
    if (options !== noOptions) this.#read(publishOptions, 'publishMany', options);
    let [local, nodes, groups, dropped] = [0, 0, 0, 0];
    for (const value of values) {
      const receipt = this.publish(topic, value, options);
      local += receipt.local;
      nodes += receipt.nodes;
      groups += receipt.groups;
      dropped += receipt.dropped;
    }
    return { local, nodes, groups, dropped };
  }

  // This method is not async, because that would add two promises for each event.
  publishConfirmed(topic: string, value: unknown, given?: ConfirmOptions): Promise<ConfirmReport> {
    try {
      if (this.#stopped) this.#throwStopped();
      const read = this.#read(confirmOptions, 'publishConfirmed', given);
      const { level, timeoutMs, signal } = read;
      return this.#sendConfirmed(topic, read, (options) =>
        publishConfirmed(this.#publisher, this.#confirmDeps, { topic, value, options, level, timeoutMs }, signal),
      );
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /** Runs `send` in a span if the event is traced, and counts the event. */
  #sendConfirmed<Result>(topic: string, options: PublishOptions, send: (options: PublishOptions) => Result): Result {
    const { tracing } = this;
    const result = tracing ? traceSend(tracing, { operation: 'publish', topic, options }, send) : send(options);
    this.#onPublished?.(topic);
    return result;
  }

  staysLocal(topic: string, options: PublishOptions): boolean {
    return this.#publisher.staysLocal(topic, options);
  }

  publishFrom(topic: string, source: EventSource, options?: PublishFromOptions): Promise<PublishFromReport> {
    return publishFrom(source, () => this.#createSourceTarget(topic, options));
  }

  #createSourceTarget(topic: string, given: PublishFromOptions | undefined): PublishFromTarget {
    const read = this.#read(publishFromOptions, 'publishFrom', given);
    if (this.#stopped) this.#throwStopped();
    const { level, key, headers, ttlMs, exceptGroups } = read;
    const eventOptions = publishOptions.read('publishFrom', { key, headers, ttlMs, exceptGroups });
    const capacity = this.#capacity;
    return {
      clock: this.#deps.clock,
      topic,
      options: read,
      publish: (value, onReport) => {
        if (this.#stopped) this.#throwStopped();
        if (level === 'accepted') {
          onReport(this.publish(topic, value, eventOptions), undefined);
          return undefined;
        }
        return this.#sendConfirmed(topic, eventOptions, (options) => {
          const event = { topic, value, options, level, timeoutMs: undefined, isPaced: true };
          return startConfirmation(this.#publisher, this.#confirmDeps, event, (report, isConfirmed) =>
            onReport(report, isConfirmed ? undefined : report),
          );
        });
      },
      hasCapacity: () => capacity.has(topic),
      whenCapacity: (run) => capacity.when(topic, run),
      hasSubscribers: () => capacity.hasSubscribers(topic),
      whenSubscribed: (run) => capacity.whenSubscribed(run),
      whenStopped: (run) => this.#whenStopped(run),
      findStopReason: this.#confirmDeps.findStopReason,
    };
  }

  subscribe(
    patterns: string | readonly string[],
    handler: EventHandler,
    options: SubscribeOptions = noSubscribeOptions,
  ): BusSubscription {
    return this.#addSubscription(patterns, handler, options);
  }

  observe(patterns: string | readonly string[], options: SubscribeOptions = {}): BusObservable {
    // Validate now, so that the caller gets the error rather than the first observer.
    resolveSubscribeOptions(options, 'observe');
    createSubscriptionFilter(patterns, options.only);
    const contexts = builtIn in options ? undefined : this.#deps.contexts;
    return createObservable((...args) => this.#addSubscription(...args), patterns, options, contexts);
  }

  request(topic: string, value: unknown, given?: RequestOptions): Promise<BusEvent> {
    if (this.#stopped) return Promise.reject(new ClusterError('stopped', this.#stopReason));
    try {
      const options = this.#read(requestOptions, 'request', given);
      if (this.tracing === undefined) return this.requests.request(topic, value, options);
      return traceSend(this.tracing, { operation: 'request', topic, options }, (traced) =>
        this.requests.request(topic, value, traced),
      );
    } catch (error) {
      return Promise.reject(noteFailedRequest(error));
    }
  }

  requestMany(topic: string, value: unknown, options?: RequestManyOptions): AsyncIterable<BusEvent> {
    if (this.#stopped) this.#throwStopped();
    return this.requests.requestMany(topic, value, () => this.#read(requestManyOptions, 'requestMany', options));
  }

  respond(
    patterns: string | readonly string[],
    handler: BusRespondHandler,
    options: SubscribeOptions = noSubscribeOptions,
  ): BusSubscription {
    checkFunction('the handler', handler);
    if (this.#stopped) this.#throwStopped();
    const { resolved, filter, order } = this.#admission.admit('respond', patterns, options);
    const responder = new Responder(handler, {
      logger: this.#deps.logger,
      host: this.#subscriberHost,
      late: this.#deps.late,
      contexts: this.#deps.contexts,
      options: resolved,
      order,
      filter,
    });
    this.requests.add(responder);
    if (resolved.broker) this.#outlet?.announceResponder(responder);
    this.#listenToSignal(responder, () => this.#closeResponder(responder));
    return new SubscriptionHandle(responder, this.#responderOwner);
  }

  onFault(listener: (fault: BusFault) => void): Unlisten {
    checkFunction('the listener', listener);
    return this.#errorListeners.add(listener);
  }

  /** True if the access hook must be called for each event. */
  get isGuarded(): boolean {
    return this.#hooks.allow !== undefined;
  }

  /**
   * Runs the access hook for an event or request from another node. If the hook throws, access is denied and the error
   * is reported to `onFault`.
   */
  isAllowed(request: AccessRequest): boolean {
    try {
      return isAllowedBy(this.#hooks, request);
    } catch (error) {
      this.#reportThrow(error, request.topic);
      return false;
    }
  }

  onUndelivered(listener: (undelivered: Undelivered) => void): Unlisten {
    checkFunction('the listener', listener);
    return this.#undeliveredListeners.add(listener);
  }

  /** Notifies the application of events that will not arrive, or may not. */
  reportUndelivered(undelivered: Undelivered): void {
    this.#undeliveredListeners.tellEach(undelivered, (error) => this.#reportThrow(error, undefined));
  }

  /** Reports an error in a listener or hook. */
  #reportThrow(error: unknown, topic: string | undefined): void {
    const fault = ClusterError.from(error, 'handler-failed');
    this.reportFault({ kind: 'listener', subscription: undefined, topic, error: fault });
  }

  /** Reports an error that no caller can catch. Never throws. */
  reportFault(fault: BusFault): void {
    this.#errorListeners.tellEach(fault, (error) => {
      this.#deps.logger?.error('an error listener has thrown', {
        node: this.#deps.self.name,
        ...thrownToFields(error),
      });
    });
  }

  explain(topic: string): Explanation {
    const { topic: normalizedTopic, match } = this.delivery.find(topic);
    const nodes = this.#outlet?.explain(normalizedTopic) ?? [];
    return {
      topic: normalizedTopic,
      node: this.#deps.self.name,
      subscriptions: explainSubscriptions(match, normalizedTopic),
      nodes,
      groups: nameMembers(this.#election.explain(normalizedTopic), this.delivery, normalizedTopic),
      responders: this.requests.explain(normalizedTopic),
    };
  }

  tap(pattern: string, given: TapOptions = {}): Observable<BusEvent> {
    const { sample, signal } = tapOptions.read('tap', given);
    const random = this.#deps.random.fork('tap');
    const options = { signal, [onlyWatches]: true, ...(builtIn in given && { [builtIn]: true }) };
    return this.observe(pattern, options).pipe(filterItems(() => sample >= 1 || drawUnit(random) < sample));
  }

  subscriptions(): readonly SubscriptionInfo[] {
    return this.subscribers().map((subscriber) => subscriberToInfo(subscriber));
  }

  *eachSubscription(): Iterable<SubscriptionInfo> {
    for (const subscriber of this.subscribers()) yield subscriberToInfo(subscriber);
  }

  links(): readonly BusLinkInfo[] {
    return this.#outlet?.links() ?? [];
  }

  /** Calls `done` once all peers know this node's current subscriptions. Returns a function that cancels the wait. */
  whenKnown(done: () => void): () => void {
    if (this.#outlet !== undefined) return this.#outlet.whenKnown(done);
    done();
    return () => undefined;
  }

  /** The strategy that this node's members of a group use. */
  findGroupStrategy(group: string): CurrentGroupStrategy | undefined {
    return this.#admission.findStrategy(group);
  }

  /** All subscriptions of this node. */
  subscribers(): readonly Subscriber[] {
    return [...this.#subscribers];
  }

  /**
   * Ends every subscription, settles all pending operations, and refuses all further calls with this reason.
   * Idempotent.
   */
  end(reason?: string): void {
    if (this.#stopped) return;
    this.#stopped = true;
    this.audience.revision += 1;
    if (reason !== undefined) this.#stopReason = reason;
    try {
      for (const subscriber of this.subscribers()) {
        this.#closeSubscription(subscriber);
        subscriber.onEnd?.(undefined);
      }
    } finally {
      for (const part of this.#abortListeners.keys()) this.#forgetSignal(part);
      this.requests.stop(this.#stopReason);
      this.#outlet?.stop();
      // Stopping the outlet has reported all outcomes that are known, so expire the remaining confirmations.
      this.#deadlines.expireAll();
      this.#stopListeners.tell(this.#stopReason);
    }
  }

  /**
   * Calls `run` with the reason when the bus stops, or after this turn if it has already stopped. The returned function
   * stops listening.
   */
  #whenStopped(run: (reason: string) => void): Unlisten {
    if (!this.#stopped) return this.#stopListeners.add(run);
    let isListening = true;
    this.#deps.clock.afterTurn(() => {
      if (isListening) run(this.#stopReason);
    });
    return () => {
      isListening = false;
    };
  }

  #addSubscription(
    patterns: string | readonly string[],
    handler: EventHandler,
    options: SubscribeOptions & SinkOptions,
    onEnd?: (error: ClusterError | undefined) => void,
  ): BusSubscription {
    checkFunction('the handler', handler);
    if (this.#stopped) this.#throwStopped();
    const { resolved, filter, order } = this.#admission.admit('subscribe', patterns, options);
    const { measureEvery } = resolved;
    const meter = measureEvery === 0 ? undefined : new HandlerMeter(this.#deps.clock, measureEvery);
    const wrapHandler = (inner: EventHandler): EventHandler =>
      hookHandler(
        this.#hooks,
        this.#wrapInContext(
          this.#wrapInVersionCheck(inner, options, () => subscriber.stopped),
          resolved,
          order,
        ),
        resolved.id ?? String(order),
      );
    // Built-in features can pass two internal options. `aroundDelivery` adds an outermost wrapper, which sees each
    // event before the application's hooks. `awaited` is a second handler, which is called instead when the publisher
    // waits for the result, and needs the same inner wrappers.
    const wrappedHandler = options[aroundDelivery]?.(wrapHandler(handler)) ?? wrapHandler(handler);
    const wrappedOptions =
      resolved.awaited === undefined ? resolved : { ...resolved, awaited: wrapHandler(resolved.awaited) };
    const setup = { options: wrappedOptions, order, filter, onEnd, meter };
    const subscriber: Subscriber = new Subscriber(
      this.#subscriberHost,
      meter?.wrap(wrappedHandler) ?? wrappedHandler,
      setup,
    );
    this.#subscribers.add(subscriber);
    this.delivery.add(subscriber);
    this.audience.revision += 1;
    this.followers.set(subscriber, filter.patterns);
    this.#capacity.subscriptionsChanged();
    if (resolved.broker) this.#outlet?.subscribed(subscriber);
    this.#listenToSignal(subscriber, () => {
      this.#closeSubscription(subscriber);
      onEnd?.(undefined);
    });
    return new SubscriptionHandle(subscriber, this.#subscriberOwner);
  }

  /** Calls `close` when the signal of a subscription or responder is aborted, or immediately if it already is. */
  #listenToSignal(part: Subscriber | Responder, close: () => void): void {
    const { signal } = part.options;
    if (signal?.aborted === true) close();
    else if (signal !== undefined) this.#abortListeners.set(part, onAbort(signal, close));
  }

  #forgetSignal(part: Subscriber | Responder): void {
    this.#abortListeners.get(part)?.();
    this.#abortListeners.delete(part);
  }

  /** Makes the handler of a typed event first report an event whose version is newer than its own. */
  #wrapInVersionCheck(handler: EventHandler, options: SubscribeOptions, hasEnded: () => boolean): EventHandler {
    const receiver = findReceiverVersion(options);
    if (receiver === undefined) return handler;
    return (event) => {
      this.versionMismatches.check(receiver, event, hasEnded);
      return handler(event);
    };
  }

  /**
   * Wraps a handler so that it runs in the context of its event, with middleware. A built-in handler runs outside any
   * context.
   */
  #wrapInContext(handler: EventHandler, { id, isBuiltIn }: ResolvedSubscribeOptions, order: number): EventHandler {
    const { contexts } = this.#deps;
    if (contexts === undefined) return handler;
    if (isBuiltIn === true) return (event) => contexts.runWithoutContext(() => handler(event));
    const subscription = id ?? `subscription-${order}`;
    return (event) => {
      const { topic, value: input, headers } = event;
      const handlerState = { isOver: false };
      const outcome = contexts.handle({ kind: 'event', name: topic, input, headers }, () => {
        const result = handler(event);
        handlerState.isOver = !isThenable(result);
        return result;
      });
      if (!handlerState.isOver || !isThenable(outcome)) return outcome;
      // The handler has finished synchronously, and only an asynchronous middleware is still running. Returning its
      // promise would make later events queue up, and a burst could overflow a queue that the user never expected to
      // need. So only watch the promise for errors.
      outcome.then(undefined, (thrown: unknown) =>
        this.reportFault({ kind: 'handler', subscription, topic, error: ClusterError.from(thrown, 'handler-failed') }),
      );
      return undefined;
    };
  }

  #closeSubscription(subscriber: Subscriber): void {
    if (!this.#subscribers.delete(subscriber)) return;
    this.#forgetSignal(subscriber);
    this.delivery.remove(subscriber);
    this.audience.revision += 1;
    this.followers.delete(subscriber);
    if (subscriber.options.broker) this.#outlet?.unsubscribed(subscriber);
    this.#admission.leave('subscribe', subscriber.options);
    subscriber.stop();
  }

  #updateSubscriber(subscriber: Subscriber, patterns: string | readonly string[], only?: OnlyValues): void {
    const before = subscriber.filter;
    const filter = this.#admission.admitUpdate('subscribe', patterns, only, subscriber.options);
    this.#admission.assertCanAnnounce(subscriber.options, filter);
    this.delivery.update(subscriber, filter);
    this.audience.revision += 1;
    this.followers.set(subscriber, filter.patterns);
    this.#capacity.subscriptionsChanged();
    if (subscriber.options.broker) this.#outlet?.updated(subscriber, before);
  }

  #updateResponder(responder: Responder, patterns: string | readonly string[], only?: OnlyValues): void {
    const before = responder.filter;
    this.requests.update(responder, this.#admission.admitUpdate('respond', patterns, only, responder.options));
    if (responder.options.broker) this.#outlet?.announceResponder(responder, before);
  }

  #closeResponder(responder: Responder): void {
    if (responder.stopped) return;
    responder.stopped = true;
    this.#forgetSignal(responder);
    this.requests.remove(responder);
    if (responder.options.broker) this.#outlet?.respondingEnded(responder);
    this.#admission.leave('respond', responder.options);
  }

  #throwStopped(): never {
    throw new ClusterError('stopped', this.#stopReason);
  }
}

function subscriberToInfo(subscriber: Subscriber): SubscriptionInfo {
  const { id, received, handled, dropped, failed, queued, timing } = subscriber;
  const patterns = subscriber.filter.patterns.map(({ text }) => text);
  const info = { id, patterns, received, handled, dropped, failed, queued };
  return timing === undefined ? info : { ...info, timing };
}
