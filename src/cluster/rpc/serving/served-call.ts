import type { Observable } from 'rxjs';
import { isObservable } from 'rxjs/internal/util/isObservable';
import { onAbort } from '../../../base/abort-listener.ts';
import { after, type Clock, type MonotonicMs } from '../../../base/clock.ts';
import type { Live, LiveList } from '../../../base/collections/live-list.ts';
import { ClusterError, mayHaveRun } from '../../../base/errors.ts';
import { releaseSource } from '../../../base/release-source.ts';
import { isThenable } from '../../../base/thenable.ts';
import type { TimerWheel, WheelEntry } from '../../../base/time/timer-wheel.ts';
import { noteSchemaBug } from '../../../base/unexpected-errors.ts';
import type { Timing } from '../../../io/metrics/latency.ts';
import { type AsyncContext, createEmptyContext } from '../../../io/nodejs/async-context.ts';
import type { LateWork } from '../../access/late-handlers.ts';
import { isSystemService, userHeader, viaHeader } from '../../access/system-names.ts';
import type { Usage } from '../../access/usage.ts';
import type { CallHead } from '../call-metadata.ts';
import type { CallScope, ScopedCall } from '../call-scope.ts';
import { idempotencyHeader, type KeyedCall, refuseKey, type ResponseStore } from '../idempotency-key.ts';
import { isNotExecuted } from '../not-executed.ts';
import { noteWrongOutput, type ServerErrorLog } from '../server-errors.ts';
import type { CallContext, ServerInterceptor } from '../service-types.ts';
import type { TurnClock } from '../../../base/time/turn-clock.ts';
import { prepareOutput } from './call-output.ts';
import { LastItem } from './last-item.ts';
import { LateHandler } from './late-handler.ts';
import type { ServedMethod } from './registration.ts';
import type { ResponsePort } from './response-port.ts';
import { checkValue } from './schema-check.ts';
import { ServedStream } from './served-stream.ts';

/** State shared by all calls that this node serves. */
export interface ServingContext {
  readonly clock: Clock;
  /** A clock that reuses one reading of the time for a burst of calls, which is cheaper. */
  readonly cachedClock: TurnClock;
  readonly scope: CallScope;
  readonly interceptors: readonly ServerInterceptor[];
  readonly deadlines: TimerWheel;
  readonly activeCalls: LiveList<ServedCall>;
  /** Accounts the memory of handlers that outlive their call, and of the outgoing items of streams. */
  readonly usage?: Pick<Usage, 'lateHandlers' | 'holdItems'> | undefined;
  /** Store of the responses for idempotency keys. While it is undefined, calls with a key are rejected. */
  responseStore?: ResponseStore;
  /** Number of items that the caller of a channel may send in advance. */
  readonly inputWindow: number;
  /** Counts items that a source discarded because the caller was too slow. */
  onItemsDropped(count: number): void;
  /** Called when a call has ended, so that a stopping node can wait for the last one. */
  onCallEnded(): void;
  /** Called with 1 when a handler of the program outlives its call, and with -1 when that handler ends. */
  countLate(change: 1 | -1): void;
  /** Reports the failure of a one-way call, of which the caller will not learn. */
  oneWayFailed(method: ServedMethod, error: unknown): void;
  /** Reports any other error that a handler threw, also after its call had ended. */
  onHandlerError(method: ServedMethod, error: unknown): void;
  readonly serverErrors: ServerErrorLog;
}

/**
 * The serving side of one call of any kind, and the `CallContext` that its handler gets. `RpcServer` creates it with a
 * *port*, through which everything is sent to the caller. The methods below are in the order of a call's steps:
 *
 * 1. **Admit.** `start` begins the call, or `enqueue` and later `startQueued`. `findRefusal` may reject it.
 * 2. **Run.** The input is validated, and the handler runs inside the interceptors. A `ServedStream` moves the items of
 *    a stream or channel.
 * 3. **End.** The handler ends the call with its response, `complete` or `fail`. The deadline, the caller or the node's
 *    stop end it with `refuse` or `cancel`. A handler that still runs then becomes a `LateHandler`.
 *
 * Invariants:
 * - Nothing is sent to the port after the end.
 * - An error says "not executed" only if the handler was not entered, threw `notExecuted`, or forwarded a call that did
 *   not run.
 * - If anything but the handler ends the call, `signal` is aborted, unless the handler runs for an idempotency key.
 *
 * This is a hot path. A request-response call allocates only this object. It joins the active list and the timer wheel
 * only if it outlives `start`, so a synchronous handler needs no promise and no timer.
 */
export class ServedCall implements ScopedCall, WheelEntry, Live<ServedCall> {
  readonly #shared: ServingContext;
  readonly #method: ServedMethod;
  /** The metadata of the request. A `remainingMs` of 0 means that the call has no deadline. */
  readonly #head: CallHead;
  readonly #port: ResponsePort;
  /** Set only for a stream or channel. */
  readonly stream: ServedStream | undefined;
  deadlineAt: MonotonicMs;
  /**
   * The `wheel…` fields are managed by the timer wheel of deadlines, and the `live…` fields by the list of active
   * calls.
   */
  wheelNext: WheelEntry | undefined;
  wheelPrevious: WheelEntry | undefined;
  wheelSlot = -1;
  wheelTick = 0;
  liveNext: ServedCall | undefined;
  livePrevious: ServedCall | undefined;
  /** True while the call is in the active list. */
  isLive = false;
  /** True once the handler has finished or its source was stopped, and also while the call is queued. */
  isHandled = false;
  /** The async context of the handler, in which its source is read. Set only on a node with context propagation. */
  handlerContext: AsyncContext | undefined;
  #isEntered = false;
  #hasEnded = false;
  /** The input before validation. Released when the call ends. */
  #unvalidatedInput: unknown;
  #abort: AbortController | undefined;
  /** Why the handler was aborted. Stored because `signal` may be created later. */
  #abortReason: ClusterError | undefined;
  /**
   * For a call with an idempotency key: the deadline under which the response store runs the handler. It replaces the
   * caller's deadline, because a repeated call needs the result even if the first caller has given up.
   */
  #responseStoreLimit: Pick<CallContext, 'remainingMs'> | undefined;
  /** Set if a request-response handler has returned an Observable. */
  #lastItem: LastItem | undefined;
  /** Set once no caller waits for the running handler. */
  #late: LateHandler | undefined;
  #timing: Timing | undefined;

  constructor(shared: ServingContext, method: ServedMethod, head: CallHead, port: ResponsePort) {
    this.#shared = shared;
    this.#method = method;
    this.#head = head;
    this.#port = port;
    const { kind } = method;
    if (kind !== 'call' && kind !== 'one-way') this.stream = new ServedStream(this, shared, method, port);
    const { remainingMs } = head;
    this.deadlineAt = after(shared.cachedClock.now(), remainingMs === 0 ? Number.POSITIVE_INFINITY : remainingMs);
  }

  // What the handler sees: the members of `CallContext`.

  get service(): string {
    return this.#method.service;
  }

  get method(): string {
    return this.#method.name;
  }

  get instanceId(): string {
    return this.#method.instanceId;
  }

  get headers(): Readonly<Record<string, string>> {
    return this.#head.headers ?? noHeaders;
  }

  get idempotencyKey(): string | undefined {
    const key = this.#head.headers?.[idempotencyHeader];
    return key !== undefined && this.#method.kind === 'call' && this.#method.isForwarder !== true ? key : undefined;
  }

  get caller(): string {
    return this.#head.caller ?? this.#port.caller;
  }

  get depth(): number {
    return this.#head.depth;
  }

  /** Created on first use: most handlers never read it, and an AbortController costs more than the whole call. */
  get signal(): AbortSignal {
    this.#abort ??= new AbortController();
    if (this.#abortReason !== undefined && !this.#abort.signal.aborted) this.#abort.abort(this.#abortReason);
    return this.#abort.signal;
  }

  remainingMs(): number {
    return this.#responseStoreLimit?.remainingMs() ?? Math.max(0, this.deadlineAt - this.#shared.clock.now());
  }

  // What the rest of the node sees.

  /** True once the handler has been called. */
  get isEntered(): boolean {
    return this.#isEntered;
  }

  get hasEnded(): boolean {
    return this.#hasEnded;
  }

  get isForwarder(): boolean {
    return this.#method.isForwarder === true;
  }

  /** Identifies the registration that serves the call. */
  get registrationState(): ServedMethod['state'] {
    return this.#method.state;
  }

  get isLocal(): boolean {
    return this.#port.link === undefined;
  }

  /**
   * The name under which the caller has authenticated: the account of the connection, the user named by the node that
   * accepted the request, or else the connected cluster that the call came from, which is the last name in the header
   * `via`. `undefined` for a call of a program in this cluster.
   */
  get login(): string | undefined {
    const { headers } = this.#head;
    return this.#port.link?.peer.account ?? headers?.[userHeader] ?? headers?.[viaHeader]?.split(' ').at(-1);
  }

  /** The time that the caller had left when it sent the request. 0 if the call has no deadline. */
  get timeoutMs(): number {
    return this.#head.remainingMs;
  }

  /**
   * True if the real clock must be read to tell whether the call has expired before its start. The cached time misses a
   * handler that has just blocked the event loop.
   */
  get needsExactTime(): boolean {
    const { remainingMs } = this.#head;
    return remainingMs < exactTimeoutMsMax && remainingMs > 0 && !isSystemService(this.service);
  }

  /** True for a stream or channel that has no deadline and whose method is not marked as finite. */
  get isOpenEnded(): boolean {
    return this.#method.isOpenEnded && this.deadlineAt === Number.POSITIVE_INFINITY;
  }

  /** This getter and the next two implement `OpenStream`, by which a stopping node watches a stream. */
  get itemCount(): number {
    return this.stream?.itemCount ?? 0;
  }

  get credit(): number {
    return this.stream?.credit ?? 0;
  }

  get closing(): unknown {
    return this.stream?.closing;
  }

  // Step 1: admit.

  /** Runs the handler, unless the call is refused. `input` is the input of the call, or the first item of a channel. */
  start(input: unknown): void {
    if (this.#port.link === undefined) {
      this.#startLocal(input);
      return;
    }
    // Run a remote call in an empty async context. A connection retains the context of the request that opened it, and
    // `enterWith` in a handler must not affect the next call.
    createEmptyContext().runInAsyncScope(ServedCall.#runCall, undefined, this, input);
  }

  /** A local call starts in a microtask, and may expire behind a handler that blocks. A one-way call would be lost. */
  #startLocal(input: unknown): void {
    const hasExpired = this.needsExactTime && this.#method.kind === 'call' && this.remainingMs() === 0;
    if (hasExpired && this.#staleMs() === 0) this.onDeadline();
    else this.#run(input);
  }

  /** Queues the call until `startQueued`. Meanwhile it counts as active, and can end like any other. */
  enqueue(input: unknown): void {
    this.#unvalidatedInput = input;
    // If the call ends while it is queued, there is no late handler to count.
    this.isHandled = true;
    this.#activate();
  }

  /**
   * Starts a queued call, or rejects it if too little of its timeout is left. Under overload, every call would
   * otherwise start just before it expires, and all responses would be too late.
   */
  startQueued(): void {
    if (this.#hasEnded) return;
    if (this.remainingMs() < this.timeoutMs * remainingFractionMin) {
      this.refuse(new ClusterError('overloaded', `${this.#name} has waited too long for CPU time`));
      return;
    }
    this.#shared.activeCalls.delete(this);
    this.isHandled = false;
    this.start(this.#unvalidatedInput);
  }

  /** Returns the reason why the handler may not start now, if any. */
  findRefusal(input: unknown): ClusterError | undefined {
    // The registration may have stopped while a remote call was queued or decoded. A one-way call still runs, because
    // it would be lost.
    if (this.#method.state?.isStopped === true && !this.isLocal && this.#method.kind !== 'one-way') {
      return new ClusterError('not-executed', `${this.service} is not served here`);
    }
    if (this.idempotencyKey !== undefined && this.#shared.responseStore === undefined) return refuseKey();
    // Refuse new work while late handlers already hold too much memory.
    const lateHandlers = this.#shared.usage?.lateHandlers;
    if (lateHandlers?.isNearLimit !== true) return undefined;
    // A one-way caller never learns of a refusal, so the call would be lost silently. That is acceptable for an
    // external client, but not for a program in the cluster.
    const isExempt = this.#method.kind === 'one-way' && this.login === undefined;
    return isExempt ? undefined : lateHandlers.findRefusal(this.#toLateWork(input));
  }

  /** Registers a call that continues asynchronously: adds it to the active list and sets its deadline timer. */
  #activate(): void {
    if (this.#hasEnded) return;
    this.#shared.activeCalls.add(this);
    if (this.deadlineAt !== Number.POSITIVE_INFINITY) this.#shared.deadlines.set(this, this.deadlineAt);
  }

  // Step 2: run.

  /** Static, so that `start` allocates no closure. */
  static readonly #runCall = (call: ServedCall, input: unknown): void => call.#run(input);

  #run(input: unknown): void {
    if (this.#hasEnded) return;
    const refusal = this.findRefusal(input);
    if (refusal !== undefined) {
      this.refuse(refusal);
      return;
    }
    this.#unvalidatedInput = input;
    const { kind, served, latency } = this.#method;
    served.add();
    if (this.stream !== undefined) {
      void this.#runStream(this.stream, input);
      return;
    }
    this.#timing = latency?.begin(this.#shared.clock, this.#shared.cachedClock.last);
    if (kind === 'call') this.#runRequestResponse(input);
    else void this.#runOneWay(input);
  }

  /** If the handler is synchronous, this responds without a promise or a timer. */
  #runRequestResponse(input: unknown): void {
    try {
      const checked = this.#checkInput(input);
      const isChecked = !isPending(checked);
      const result = isChecked ? this.#enterHandler(checked) : checked;
      if (isChecked && !isPending(result) && this.#method.output === undefined) {
        this.#respond(result);
        return;
      }
      this.#activate();
      void this.#respondLater(result);
    } catch (error) {
      this.fail(error);
    }
  }

  /** `pending` is the handler's result. If the handler has not been entered, it is the promise of the validated input. */
  async #respondLater(pending: unknown): Promise<void> {
    try {
      const result = this.#isEntered ? pending : this.#enterHandler(await pending);
      const value = await (isObservable(result) ? this.#readLastItem(result) : result);
      const output = prepareOutput(this.#method, value);
      // An unnecessary `await` would create two more promises.
      this.#respond(isThenable(output) ? await output : output);
    } catch (error) {
      this.fail(error);
    }
  }

  #readLastItem(source: Observable<unknown>): Promise<unknown> {
    this.#lastItem = this.inSourceContext(() => new LastItem(source));
    if (this.#hasEnded) this.#stopSource();
    return this.#lastItem.promise;
  }

  async #runOneWay(input: unknown): Promise<void> {
    this.#activate();
    // No caller waits, so the handler is late from the start. That matters only for external callers, because the
    // one-way calls of programs in the cluster are never refused for memory.
    if (this.login !== undefined) this.#markLate();
    try {
      await this.#enterHandler(await this.#checkInput(input));
      this.complete();
    } catch (error) {
      this.fail(error);
    }
  }

  async #runStream(stream: ServedStream, input: unknown): Promise<void> {
    this.#activate();
    try {
      const isChannel = this.#method.kind === 'channel';
      const handlerInput = isChannel ? stream.openInput(input) : await this.#checkInput(input);
      // Yield first, so that no item reaches a local caller inside its own call.
      if (isChannel && this.isLocal) await Promise.resolve();
      const result = this.#enterHandler(handlerInput);
      // Await only a promise, because a Subject would lose what it emits meanwhile.
      this.#sendItems(stream, isThenable(result) ? await result : result);
    } catch (error) {
      this.fail(error);
    }
  }

  #sendItems(stream: ServedStream, source: unknown): void {
    if (this.hasEnded) {
      releaseSource(source);
      this.#onHandled();
      return;
    }
    stream.send(source);
    // If the source has ended the call synchronously, `#end` could not stop it yet.
    if (this.#hasEnded) this.#stopSource();
  }

  /**
   * Runs work on the handler's source of items in the right async context. A source's code would otherwise run in the
   * context of whoever reads it.
   */
  inSourceContext<T>(work: () => T): T {
    const context = this.handlerContext ?? (this.isLocal ? undefined : createEmptyContext());
    return context === undefined ? work() : context.runInAsyncScope(work);
  }

  #checkInput(input: unknown): unknown {
    const { input: schema } = this.#method;
    return schema === undefined ? input : checkValue(schema, input, 'input');
  }

  #enterHandler(input: unknown): unknown {
    if (this.#hasEnded) throw new ClusterError('cancelled', 'the call ended before its handler ran');
    const handler = this.idempotencyKey === undefined ? this.#method.handler : this.#withResponseStore();
    const { interceptors, scope } = this.#shared;
    this.#isEntered = true;
    return scope.run(this, interceptors.length === 0 ? handler : intercepted(handler, interceptors), input);
  }

  /**
   * Wraps the handler with the response store for an idempotency key. It runs inside the interceptors, so that they
   * check a repeated call too.
   */
  #withResponseStore(): ServedMethod['handler'] {
    const [{ responseStore, scope }, method, unvalidatedInput] = [this.#shared, this.#method, this.#unvalidatedInput];
    // The store starts the handler asynchronously. Enable async tracking, so that the handler still finds its current
    // call.
    scope.enableTracking();
    return (input, context) => {
      const run: KeyedCall['run'] = (limit) => {
        this.#responseStoreLimit = limit;
        onAbort(limit.signal, (reason) => this.#abortHandler(reason));
        return method.handler(input, context);
      };
      return responseStore?.({ context, method, input: unvalidatedInput, run });
    };
  }

  // Step 3: end.

  #respond(value: unknown): void {
    this.#onHandled();
    if (this.#hasEnded) return;
    try {
      this.#port.answer(value);
    } catch (error) {
      this.fail(noteWrongOutput(error));
      return;
    }
    this.#end(undefined);
  }

  /** Ends a stream after its last item, or a one-way call after its handler. */
  complete(): void {
    this.#onHandled();
    if (this.#hasEnded) return;
    this.#port.complete();
    this.#end(undefined);
  }

  /** Ends the call with an error of its handler, its source or a schema. */
  fail(thrown: unknown): void {
    this.#onHandled();
    const method = this.#method;
    if (method.kind === 'one-way' && !this.#hasEnded) this.#shared.oneWayFailed(method, thrown);
    else if (this.#isEntered) this.#shared.onHandlerError(method, thrown);
    else noteSchemaBug(thrown);
    if (this.#hasEnded) return;
    method.failed.add();
    const error = ClusterError.from(thrown, this.#isEntered ? 'remote' : 'invalid-value');
    if (method.kind !== 'one-way') this.#shared.serverErrors.report(method, error, thrown);
    this.#port.fail(error, this.#mayHaveRun(thrown, error));
    // Abort the signal if a source is still being read, so that it can stop.
    this.#end(this.stream?.hasSource === true ? error : undefined);
  }

  /** Ends a channel because one of the caller's items is invalid. The handler must not take its input as complete. */
  failInput(thrown: unknown): void {
    this.stream?.endInput(ClusterError.from(thrown, 'invalid-value'));
    this.fail(thrown);
  }

  /**
   * A call whose handler was entered may have run, with two exceptions. If the handler only forwarded the call, the
   * other node's error decides. And a handler can deny it by throwing `notExecuted`, that of a stream only before its
   * first item.
   */
  #mayHaveRun(thrown: unknown, error: ClusterError): boolean {
    if (!this.#isEntered) return false;
    if (this.#method.isForwarder === true) return mayHaveRun(error);
    const { kind } = this.#method;
    const mayDeny = kind === 'call' || (kind === 'stream' && this.itemCount === 0);
    return !mayDeny || !isNotExecuted(thrown);
  }

  /** Ends the call with an error for the caller, whatever its handler does. */
  refuse(error: ClusterError): void {
    if (this.#hasEnded) return;
    this.#port.fail(error, this.#isEntered);
    this.#end(error);
  }

  /** Ends the call without a response, because the caller cancelled or the link is lost. */
  cancel(reason: ClusterError): void {
    if (!this.#hasEnded) this.#end(reason);
  }

  onDeadline(): void {
    const staleMs = this.#staleMs();
    if (staleMs === 0) {
      this.refuse(new ClusterError('deadline-exceeded', `${this.#name} ran out of time`));
      return;
    }
    // Extend the deadline, so that the call gets its full timeout.
    this.deadlineAt = after(this.deadlineAt, staleMs);
    this.#shared.deadlines.set(this, this.deadlineAt);
  }

  /** By how much the deadline may be too early, because it was computed from a cached time. */
  #staleMs(): number {
    return this.#shared.cachedClock.staleMs(this.deadlineAt - this.timeoutMs);
  }

  /**
   * Releases everything that the call holds. `reason` aborts the handler's signal; it is `undefined` if there is
   * nothing to abort.
   */
  #end(reason: ClusterError | undefined): void {
    this.#hasEnded = true;
    this.#timing?.end();
    if (this.isLive && !this.isHandled) this.#markLate().delayStop();
    this.#unvalidatedInput = undefined;
    this.#shared.deadlines.cancel(this);
    this.#shared.activeCalls.delete(this);
    this.stream?.endInput(reason);
    if (this.stream?.hasSource === true || this.#lastItem !== undefined) this.#stopSource();
    if (reason !== undefined && this.#responseStoreLimit === undefined) this.#abortHandler(reason);
    this.#shared.onCallEnded();
  }

  #stopSource(): void {
    this.stream?.stop();
    this.#lastItem?.stop();
    this.isHandled = true;
    this.#late?.end(this.stream?.closing);
  }

  #abortHandler(reason: ClusterError): void {
    this.#abortReason = reason;
    this.#abort?.abort(reason);
  }

  #onHandled(): void {
    this.isHandled = true;
    this.#late?.end();
  }

  #markLate(): LateHandler {
    const retained = [this.#head.headers, this.stream?.listUnread() ?? this.#unvalidatedInput];
    this.#late ??= new LateHandler(this.#shared, this.#toLateWork(retained), this.#method.state);
    return this.#late;
  }

  #toLateWork(input: unknown): LateWork {
    return { owner: this.login ?? this.#name, input, isBuiltIn: isSystemService(this.service) };
  }

  get #name(): string {
    return `${this.service}.${this.method}`;
  }
}

function intercepted(
  handler: ServedMethod['handler'],
  interceptors: readonly ServerInterceptor[],
): ServedMethod['handler'] {
  return (input, call) => {
    let next = (value: unknown): unknown => handler(value, call);
    for (const interceptor of interceptors.toReversed()) {
      const inner = next;
      next = (value) => interceptor(value, call, inner);
    }
    return next(input);
  };
}

/** Says whether a result comes later: a promise, another object with `then`, or an Observable. */
function isPending(value: unknown): boolean {
  if (typeof value !== 'object' || value === null || value instanceof Uint8Array) return false;
  return value instanceof Promise || isThenable(value) || ('subscribe' in value && isObservable(value));
}

/**
 * Calls with a shorter timeout than this default one pay for a reading of the real clock. A node that blocks for longer
 * is declared dead by its peers anyway.
 */
const exactTimeoutMsMax = 10_000;

/** Minimum fraction of its timeout that a queued call must have left to be started. */
const remainingFractionMin = 0.1;

const noHeaders: Readonly<Record<string, string>> = Object.freeze({});
