import { CancelSource, type CancelToken } from '../../base/cancel.ts';
import { logHandlerBug } from '../../base/handler-bugs.ts';
import { type Logger, silentLogger } from '../../base/logger.ts';
import type { Clock } from '../../base/clock.ts';
import { ClusterError, withoutCode } from '../../base/errors.ts';
import { estimateMutableBytes } from '../../base/heap-bytes.ts';
import type { AsyncContext } from '../../io/nodejs/async-context.ts';
import type { LateHandlers, LateWork } from '../access/late-handlers.ts';
import type { NodeContexts } from '../rpc/node-contexts.ts';
import type { WorkLimit } from '../rpc/open-context.ts';
import type { OpenStream } from '../rpc/serving/call-drain.ts';
import { LocalResponseSink } from './local-response-sink.ts';
import { traceHandler } from './bus-spans.ts';
import { OwnEvent, type SharedEvent } from './event.ts';
import { responseCredit, type ResponseSink, type ResponseSource } from './responses.ts';
import { closeSource, type Failure, SourceReader, type SourceSink } from './source-reader.ts';
import type { BusRespondContext, BusRespondHandler } from './event-bus.ts';
import type { ResolvedSubscribeOptions } from './subscribe-options.ts';
import type { SubscriptionFilter } from './subscription-filter.ts';
import type { SubscriberHost } from './subscriber.ts';

/**
 * One handler registered with `respond` on this node. `BusRequests` calls `handle` for each request, whether it comes
 * from this node or another, and passes a *sink* that takes the responses to the requester.
 *
 * There is no queue: a request either starts or is refused with `overloaded`. That happens at `concurrency`, or when
 * *abandoned* handlers, whose requesters no longer wait, hold too much memory. An accepted request gets a `HandlerRun`,
 * which sends the handler's result, or the items of its async iterable as far as the requester has granted credit.
 *
 * Invariants:
 * - The sink is never called synchronously from `handle`.
 * - The sink gets exactly one `onEnd`, unless the requester cancels first.
 * - A handler counts in `inFlight` until it settles, even if it is abandoned. Its memory is then also charged to
 *   `LateHandlers`.
 */
export class Responder {
  readonly options: ResolvedSubscribeOptions;
  /** Creation order within this bus. */
  readonly order: number;
  filter: SubscriptionFilter;
  /** Increases with each update of the filter. */
  revision = 0;
  received = 0;
  handled = 0;
  dropped = 0;
  failed = 0;
  inFlight = 0;
  /** True once `leave` has been called. */
  isLeaving = false;
  /** True once the responder gets no more requests. */
  stopped = false;
  readonly #host: ResponderSetup['host'];
  readonly #handler: BusRespondHandler;
  /** Tracks and limits the memory of abandoned handlers on this node. */
  readonly #abandonedHandlers: LateHandlers | undefined;
  readonly #logger: Logger;
  /** The running requests whose handler has returned an async iterable. */
  readonly #streamingRuns = new Set<HandlerRun>();
  /** Gives handlers a request context, with metadata, deadline and signal. Absent if the node uses none. */
  readonly #contexts: NodeContexts | undefined;
  #idleWaiters: (() => void)[] = [];

  readonly #onStream = (run: HandlerRun): void => {
    this.#streamingRuns.add(run);
    if (this.options.isBuiltIn !== true) this.#host.onProgress?.();
  };

  constructor(handler: BusRespondHandler, setup: ResponderSetup) {
    this.#host = setup.host;
    this.#handler = handler;
    this.#abandonedHandlers = setup.late;
    this.#contexts = setup.contexts;
    this.#logger = setup.logger ?? silentLogger;
    this.options = setup.options;
    this.order = setup.order;
    this.filter = setup.filter;
  }

  get id(): string {
    return this.options.id ?? `responder-${this.order}`;
  }

  /** Always 0, because a responder without capacity refuses a request instead of queueing it. */
  get queued(): number {
    return 0;
  }

  /** The running requests that respond with an async iterable, which may never end. */
  get streams(): ReadonlySet<OpenStream> {
    return this.#streamingRuns;
  }

  /** Marks that the node is stopping, so that the group's requests go to members on other nodes, if there are any. */
  leave(): void {
    this.isLeaving = true;
  }

  /** Calls `run` once when no request is in progress. */
  whenIdle(run: () => void): void {
    if (this.inFlight === 0) run();
    else this.#idleWaiters.push(run);
  }

  /** Like `whenIdle`, but first ends the requests that respond with an async iterable, which might never end. */
  whenFinished(run: () => void): void {
    for (const stream of this.#streamingRuns) {
      stream.refuse(new ClusterError('stopped', `responder ${this.id} has stopped`));
    }
    this.whenIdle(run);
  }

  /** Runs the handler for one request. The sink never gets a response before this method returns. */
  handle(event: SharedEvent, sink: ResponseSink, timeoutMs: number): ResponseSource {
    const run = new HandlerRun(this.#host.clock, sink, this.#onStream);
    this.received += 1;
    const refusal = this.#findRefusal(event);
    if (refusal !== undefined) {
      this.dropped += 1;
      void run.refuseAsync(refusal);
      return run;
    }
    this.inFlight += 1;
    void this.#awaitHandler(event, run, timeoutMs);
    return run;
  }

  #findRefusal(event: SharedEvent): ClusterError | undefined {
    const { concurrency } = this.options;
    if (this.inFlight >= concurrency) {
      return new ClusterError('overloaded', `responder ${this.id} is already answering ${concurrency} requests`);
    }
    if (this.#abandonedHandlers?.isNearLimit !== true) return undefined;
    // A bus request does not identify its sender, so all requesters share this responder's memory budget. One of them
    // could use it up with large requests that it abandons. Small requests are admitted anyway, so that the others are
    // not locked out.
    const isSmall =
      this.inFlight < smallRequestsMax &&
      estimateMutableBytes(event.value, smallRequestBytesMax, true) <= smallRequestBytesMax;
    return isSmall ? undefined : this.#abandonedHandlers.findRefusal(this.#describeMemoryUse(event));
  }

  #describeMemoryUse({ value }: SharedEvent): LateWork {
    return { owner: `responder ${this.id}`, input: value, isBuiltIn: false };
  }

  async #awaitHandler(event: SharedEvent, run: HandlerRun, timeoutMs: number): Promise<void> {
    let releaseMemory: (() => void) | undefined;
    run.onAbandoned = () => void (releaseMemory = this.#abandonedHandlers?.add(run, this.#describeMemoryUse(event)));
    let isDecoded = false;
    try {
      const decode = this.options.decode;
      const value = decode === undefined ? event.value : decode(event.value);
      isDecoded = true;
      const ownEvent = new OwnEvent(event, value, this.filter.patterns);
      const handle = (): unknown => this.#call(ownEvent, run, timeoutMs);
      const { tracing } = this.#host;
      await run.pump(
        tracing === undefined
          ? handle
          : () => traceHandler(tracing, { kind: 'server', id: this.id, filter: this.filter }, ownEvent, handle),
      );
      this.handled += 1;
    } catch (error) {
      this.failed += 1;
      if (isDecoded) logHandlerBug(this.#logger, { topic: event.topic, responder: this.id }, error);
      run.end(toRequesterError(error));
    } finally {
      run.onAbandoned = undefined;
      run.isHandled = true;
      // Release the memory charge of an abandoned handler only after its iterable has closed.
      if (releaseMemory !== undefined) void Promise.resolve(run.closing).then(releaseMemory);
      if (this.#streamingRuns.size > 0) this.#streamingRuns.delete(run);
      this.inFlight -= 1;
      if (this.inFlight === 0) this.#notifyIdle();
      if (this.options.isBuiltIn !== true) this.#host.onProgress?.();
    }
  }

  #call(event: OwnEvent, run: HandlerRun, timeoutMs: number): unknown {
    const context = new HandlerContext(run.cancelled);
    if (this.#contexts === undefined) return this.#handler(event, context);
    const handle = (): unknown => this.#handler(event, context);
    // A handler of scalebus itself may do shared work for many requests, which must not be bound to the deadline and
    // signal of one of them. So it runs outside any request context.
    if (this.options.isBuiltIn === true) return this.#contexts.runWithoutContext(handle);
    const { clock } = this.#host;
    const deadlineAt = clock.now() + timeoutMs;
    const limit: WorkLimit = {
      get signal() {
        return context.signal;
      },
      get isHandled() {
        return run.isHandled;
      },
      remainingMs: () => Math.max(0, deadlineAt - clock.now()),
    };
    const { topic: name, value: input, headers } = event;
    return this.#contexts.handle({ kind: 'request', name, input, headers, limit, reader: run }, handle);
  }

  #notifyIdle(): void {
    const waiters = this.#idleWaiters;
    this.#idleWaiters = [];
    for (const run of waiters) run();
  }
}

/**
 * Up to this many small requests are admitted even while abandoned handlers have used up the responder's memory budget.
 */
const [smallRequestsMax, smallRequestBytesMax] = [256, 4096];

export interface ResponderSetup {
  readonly host: Pick<SubscriberHost, 'clock' | 'tracing' | 'onProgress'>;
  /** Tracks and limits the memory of abandoned handlers on this node. */
  readonly late?: LateHandlers | undefined;
  readonly logger?: Logger | undefined;
  readonly contexts?: NodeContexts | undefined;
  readonly options: ResolvedSubscribeOptions;
  readonly order: number;
  readonly filter: SubscriptionFilter;
}

/** The context argument of a handler. The AbortSignal is created on first use. */
class HandlerContext implements BusRespondContext {
  readonly cancel: CancelToken;
  #abort: AbortController | undefined;

  constructor(cancel: CancelToken) {
    this.cancel = cancel;
  }

  get signal(): AbortSignal {
    if (this.#abort === undefined) {
      const abort = new AbortController();
      this.#abort = abort;
      this.cancel.listen((reason) => abort.abort(reason));
    }
    return this.#abort.signal;
  }
}

/**
 * One execution of a handler. Sends its responses as far as the requester has granted credit. It has three roles:
 * - The requester calls `request` to grant credit, and `cancel` (`ResponseSource`).
 * - The `SourceReader`, which reads an async iterable that the handler has returned, calls `whenReady`, `take` and
 *   `onEnd` (`SourceSink`).
 * - `Responder.streams` lists it while that iterable is being read (`OpenStream`).
 */
class HandlerRun implements ResponseSource, SourceSink, OpenStream {
  readonly cancelled = new CancelSource();
  /** Called if the requester cancels before the last response. */
  onAbandoned: (() => void) | undefined;
  /** True once the responder has finished with this request. */
  isHandled = false;
  itemCount = 0;
  /** If set, the async context in which the handler's iterable is read. */
  handlerContext: AsyncContext | undefined;
  readonly #clock: Clock;
  readonly #sink: ResponseSink;
  readonly #onStream: (run: HandlerRun) => void;
  #credit = responseCredit;
  /** Resumes the reader that is waiting for credit. */
  #wake: (() => void) | undefined;
  #reader: SourceReader | undefined;
  /** Settles the promise of `pump` while an iterable is being read. */
  #onReadEnded: ((failure: Failure | undefined) => void) | undefined;
  /** True once the sink has been ended or has cancelled. Nothing is sent afterwards. */
  #ended = false;

  constructor(clock: Clock, sink: ResponseSink, onStream: (run: HandlerRun) => void) {
    this.#onStream = onStream;
    this.#clock = clock;
    this.#sink = sink;
  }

  request(count: number): void {
    this.#credit += count;
    this.#wake?.();
  }

  get credit(): number {
    return this.#credit;
  }

  get isLocal(): boolean {
    return this.#sink instanceof LocalResponseSink;
  }

  get closing(): Promise<unknown> | undefined {
    return this.#reader?.closing;
  }

  cancel(reason = 'the requester is gone'): void {
    if (!this.#ended) this.onAbandoned?.();
    this.#ended = true;
    this.cancelled.cancel(reason);
    this.#wake?.();
    this.#reader?.close();
    this.#onReadEnded?.(undefined);
  }

  /** Runs the handler and sends what it returns. Resolves when nothing is left to do, also after `cancel`. */
  async pump(start: () => unknown): Promise<void> {
    // Yield first, so that the requester never gets a response inside its own call.
    await Promise.resolve();
    if (this.#ended) return;
    const result = await start();
    if (!isAsyncIterable(result)) this.#send(result);
    else if (this.#isEnded()) void closeSource(result);
    else await this.#sendAll(result);
    this.end(undefined);
  }

  whenReady(): Promise<void> | undefined {
    if (this.#credit > 0) return undefined;
    return new Promise((resolve) => {
      this.#wake = resolve;
    });
  }

  take(value: unknown): void {
    this.#send(value);
  }

  onEnd(failure: Failure | undefined): void {
    this.#onReadEnded?.(failure);
  }

  refuse(error: ClusterError): void {
    this.end(error);
    this.cancel(withoutCode(error.message));
  }

  async refuseAsync(why: ClusterError): Promise<void> {
    await Promise.resolve();
    this.end(why);
  }

  end(error: ClusterError | undefined): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#sink.onEnd(error);
  }

  #sendAll(source: AsyncIterable<unknown>): Promise<void> {
    this.#onStream(this);
    return new Promise((resolve, reject) => {
      this.#onReadEnded = (failure) => (failure === undefined ? resolve() : reject(failure.error));
      const reader = new SourceReader(this.#clock, source, this);
      this.#reader = reader;
      if (this.handlerContext === undefined) reader.start();
      else this.handlerContext.runInAsyncScope(() => reader.start());
    });
  }

  #send(value: unknown): void {
    if (this.#ended) return;
    this.#credit -= 1;
    this.itemCount += 1;
    this.#sink.onResponse(value, {});
  }

  /** A method, because TypeScript assumes that a field does not change during an `await`. */
  #isEnded(): boolean {
    return this.#ended;
  }
}

/**
 * Converts an error of the handler for the requester. A `ClusterError` keeps its code, and any other error becomes
 * `remote`. Both get `ran: true`, which tells the requester that the handler was executed.
 */
function toRequesterError(error: unknown): ClusterError {
  if (!(error instanceof ClusterError)) {
    const message = withoutCode(ClusterError.from(error, 'remote').message);
    return new ClusterError('remote', `the responder failed: ${message}`, { cause: error, ran: true });
  }
  const { code, cause, details, node, stack } = error;
  const nodeField = node === undefined ? {} : { node };
  const converted = new ClusterError(code, withoutCode(error.message), { cause, details, ran: true, ...nodeField });
  // Keep the stack of the original error.
  if (stack !== undefined) converted.stack = stack;
  return converted;
}

function isAsyncIterable(value: unknown): value is AsyncIterable<unknown> {
  return typeof value === 'object' && value !== null && Symbol.asyncIterator in value;
}
