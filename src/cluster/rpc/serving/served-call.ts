import type { Observable, Subscription } from 'rxjs';
import { isObservable } from 'rxjs/internal/util/isObservable';
import { onAbort } from '../../../base/abort-listener.js';
import { after, type Clock, type MonotonicMs } from '../../../base/clock.js';
import { ClusterError, mayHaveRun } from '../../../base/errors.js';
import { releaseSource } from '../../../base/release-source.js';
import { isThenable } from '../../../base/thenable.js';
import type { TimerWheel, WheelEntry } from '../../../base/time/timer-wheel.js';
import type { Timing } from '../../../io/metrics/latency.js';
import { type AsyncContext, createEmptyContext } from '../../../io/nodejs/async-context.js';
import type { HeldItems } from '../../access/held-items.js';
import type { LateWork } from '../../access/late-handlers.js';
import { noQuotas } from '../../access/machine/quotas.js';
import { isSystemService } from '../../access/system-names.js';
import type { Usage } from '../../access/usage.js';
import type { Link } from '../../link/api.js';
import type { CallHead } from '../call-metadata.js';
import type { CallScope, ScopedCall } from '../call-scope.js';
import { CreditedQueue } from '../credited-queue.js';
import { type ResponseStore, idempotencyHeader, type KeyedCall, refuseKey } from '../idempotency-key.js';
import type { Live, LiveList } from '../../../base/collections/live-list.js';
import { isNotExecuted } from '../not-executed.js';
import { isPushing, type Pump, type PumpTarget, startPump } from '../pump.js';
import { checkValue, checkValueSync } from './schema-check.js';
import type { CallContext, ServerInterceptor } from '../service-types.js';
import type { ServedMethod } from './registration.js';
import type { TurnClock } from '../turn-clock.js';

/** The way back to the caller of a served call: an RSocket stream, or a local call. */
export interface ResponsePort {
  /** Name of the calling node. */
  readonly caller: string;
  /** The caller's link. `undefined` for a local call. */
  readonly link?: Link;
  /** Number of items that may be sent now. */
  readonly credit: number;
  /**
   * Encodes a large value asynchronously, and resolves with a replacement to pass to `item` or `answer`. Returns
   * `undefined` if the value can be sent as it is.
   */
  encodeAhead?(value: unknown, clock: Clock): Promise<unknown> | undefined;
  /** Sends one of many items. Throws `invalid-value` when the codec refuses it. */
  item(value: unknown): void;
  /** Sends the single response. Throws `invalid-value` when the codec refuses it. */
  answer(value: unknown): void;
  complete(): void;
  /** Sends an error. `ran` is false if no handler was entered, or if the handler threw `notExecuted`. */
  fail(error: ClusterError, ran: boolean): void;
  /** Grants the caller of a channel credit for `count` more items. */
  request(count: number): void;
}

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
}

/**
 * The serving side of one call of any kind, and the `CallContext` that its handler gets. `RpcServer` creates it with a
 * *port*, through which everything is sent to the caller. `start` validates the input, runs the interceptors and the
 * handler, and sends the response. The handler of a stream or channel instead returns a *source* of items, such as an
 * async iterable or an Observable. A *pump* moves them to the port as the caller grants credit.
 *
 * Two lifecycles overlap:
 * - The call is optionally queued (`enqueue`, `startQueued`), then started, then ended (`#ended`): by its handler, the
 *   caller, its deadline, the loss of the link or the node's stop.
 * - The handler is entered (`#isHandlerEntered`), and later finished (`isHandled`). A *late* handler is one that still
 *   runs after its call has ended. Its memory is accounted, and it delays the node's stop.
 *
 * Invariants:
 * - Nothing is sent to the port after the end.
 * - An error says "not executed" only if the handler was not entered, threw `notExecuted`, or forwarded a call that did
 *   not run.
 * - If anything but the handler ends the call, `signal` is aborted, unless the handler runs for an idempotency key.
 * - The call joins the active list and the timer wheel only if it outlives `start`, so a synchronous handler needs no
 *   promise and no timer.
 */
export class ServedCall implements ScopedCall, WheelEntry, PumpTarget, Live<ServedCall> {
  readonly #shared: ServingContext;
  readonly #method: ServedMethod;
  /** The metadata of the request. A `remainingMs` of 0 means that the call has no deadline. */
  readonly #head: CallHead;
  readonly #port: ResponsePort;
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
  /** Number of items sent or received so far. */
  itemCount = 0;
  /** The async context of the handler, in which its source is read. Set only on a node with context propagation. */
  handlerContext: AsyncContext | undefined;
  #abort: AbortController | undefined;
  /** Why the handler was aborted. Stored because `signal` may be created later. */
  #abortReason: ClusterError | undefined;
  /**
   * For a call with an idempotency key: the deadline under which the response store runs the handler. It replaces the
   * caller's deadline, because a repeated call needs the result even if the first caller has given up.
   */
  #responseStoreLimit: Pick<CallContext, 'remainingMs'> | undefined;
  /** The caller's items, for a channel. */
  #input: CreditedQueue<unknown> | undefined;
  #pump: Pump | undefined;
  /** Subscription to the Observable that a request-response handler returned. Its last item is the response. */
  #responseSubscription: Subscription | undefined;
  /**
   * True if the handler returned a source that pushes its items: an Observable or a `fromCredit` producer. The handler
   * of a channel then reads its input independently of the pump.
   */
  #hasPushSource = false;
  /** The input before validation. Released when the call ends. */
  #unvalidatedInput: unknown;
  /** Ends the memory accounting of a handler for which no caller waits. */
  #releaseLateMemory: (() => void) | undefined;
  /** True while `countLate` counts this handler, which delays the node's stop. */
  #isCountedAsLate = false;
  /** Charges the memory of outgoing items to the authenticated user or account that made the call, if there is one. */
  #itemMemory: HeldItems | undefined;
  #timing: Timing | undefined;
  #isHandlerEntered = false;
  #ended = false;

  constructor(shared: ServingContext, method: ServedMethod, head: CallHead, port: ResponsePort) {
    this.#shared = shared;
    this.#method = method;
    this.#head = head;
    this.#port = port;
    const { remainingMs } = head;
    this.deadlineAt = after(shared.cachedClock.now(), remainingMs === 0 ? Number.POSITIVE_INFINITY : remainingMs);
  }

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

  get credit(): number {
    return this.#ended ? 0 : this.#port.credit;
  }

  /** True for a stream or channel that has no deadline and whose method is not marked as finite. */
  get isOpenEnded(): boolean {
    return this.#method.isOpenEnded && this.deadlineAt === Number.POSITIVE_INFINITY;
  }

  get isLocal(): boolean {
    return this.#port.link === undefined;
  }

  /** After the end: a promise that settles when the handler's source has closed. */
  get closing(): unknown {
    return this.#pump?.closing;
  }

  /** True once the handler has been called. */
  get isEntered(): boolean {
    return this.#isHandlerEntered;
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
    const isExempt = this.#method.kind === 'one-way' && this.#findAuthenticatedCaller() === undefined;
    return isExempt ? undefined : lateHandlers.findRefusal(this.#toLateWork(input));
  }

  /** Runs the handler. `input` is the input of the call, or the first item of a channel. */
  start(input: unknown): void {
    // Run a remote call in an empty async context. A connection retains the context of the request that opened it, and
    // `enterWith` in a handler must not affect the next call.
    if (this.#port.link === undefined) this.#start(input);
    else createEmptyContext().runInAsyncScope(ServedCall.#startCall, undefined, this, input);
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
    if (this.#ended) return;
    if (this.remainingMs() < this.#head.remainingMs * remainingFractionMin) {
      return this.refuse(
        new ClusterError('overloaded', `${this.service}.${this.method} has waited too long for CPU time`),
      );
    }
    this.#shared.activeCalls.delete(this);
    this.isHandled = false;
    this.start(this.#unvalidatedInput);
  }

  /** Static, so that `start` allocates no closure. */
  static readonly #startCall = (call: ServedCall, input: unknown): void => call.#start(input);

  #start(input: unknown): void {
    if (this.#ended) return;
    const refusal = this.findRefusal(input);
    if (refusal !== undefined) return this.refuse(refusal);
    this.#unvalidatedInput = input;
    this.#method.served.add();
    const { kind, latency } = this.#method;
    if (kind === 'call' || kind === 'one-way') {
      this.#timing = latency?.begin(this.#shared.clock, this.#shared.cachedClock.last);
    }
    switch (this.#method.kind) {
      case 'call':
        this.#serveCall(input);
        return;
      case 'one-way':
        this.#activate();
        // No caller waits, so the handler's memory is accounted from the start, as for a late handler. This applies
        // only to authenticated external callers, because the one-way calls of programs in the cluster are never
        // refused for memory.
        if (this.#findAuthenticatedCaller() !== undefined) this.#accountLateMemory();
        void this.#serveOneWay(input);
        return;
      case 'stream':
        this.#activate();
        void this.#serveStream(input);
        return;
      case 'channel':
        this.#activate();
        void this.#serveChannel(input);
    }
  }

  /** Handles an item from the caller of a channel. Returns false if the caller had no credit for it. */
  receive(value: unknown): boolean {
    if (this.#ended || this.#input === undefined) return true;
    this.itemCount += 1;
    const { input } = this.#method;
    try {
      return this.#input.push(input === undefined ? value : checkValueSync(input, value, 'input'));
    } catch (error) {
      this.fail(error);
      return true;
    }
  }

  /** The caller of a channel has no more items. */
  receiveEnd(): void {
    this.#input?.end();
  }

  /** Resumes the pump, because the caller has granted credit. */
  credited(): void {
    const pump = this.#pump;
    if (!this.#ended && pump !== undefined) this.#inSourceContext(() => pump.onCreditAvailable());
  }

  /**
   * Runs work on the handler's source in the right async context. A source's code runs in the context of whoever reads
   * it.
   */
  #inSourceContext<T>(work: () => T): T {
    const context = this.handlerContext ?? (this.#port.link === undefined ? undefined : createEmptyContext());
    return context === undefined ? work() : context.runInAsyncScope(work);
  }

  /** Ends the call without a response, because the caller cancelled or the link is lost. */
  cancel(reason: ClusterError): void {
    if (this.#ended) return;
    this.#end(reason);
  }

  /** Ends the call with an error for the caller. */
  refuse(error: ClusterError): void {
    if (this.#ended) return;
    this.#port.fail(error, this.#isHandlerEntered);
    this.#end(error);
  }

  onDeadline(): void {
    const { deadlines, cachedClock: turn } = this.#shared;
    const staleMs = turn.staleMs(this.deadlineAt - this.#head.remainingMs);
    if (staleMs > 0) {
      // The deadline was computed from a cached time, which was `staleMs` too early. Extend it, so that the call gets
      // its full timeout.
      this.deadlineAt = after(this.deadlineAt, staleMs);
      deadlines.set(this, this.deadlineAt);
      return;
    }
    this.refuse(new ClusterError('deadline-exceeded', `${this.service}.${this.method} ran out of time`));
  }

  /** The methods from here to `check` implement `PumpTarget`. */
  item(value: unknown): void {
    this.itemCount += 1;
    if (!this.#ended) this.#port.item(value);
  }

  complete(): void {
    this.#onHandled();
    if (this.#ended) return;
    this.#port.complete();
    this.#end(undefined);
  }

  fail(error: unknown): void {
    this.#onHandled();
    const { kind, failed } = this.#method;
    // Report what the handler threw. A one-way call that is still open is reported below instead.
    if (this.#isHandlerEntered && (kind !== 'one-way' || this.#ended)) this.#shared.onHandlerError(this.#method, error);
    if (this.#ended) return;
    failed.add();
    if (kind === 'one-way') this.#shared.oneWayFailed(this.#method, error);
    const reason = ClusterError.from(error, this.#isHandlerEntered ? 'remote' : 'invalid-value');
    // Decide whether to tell the caller that the call may have run. If the handler only forwarded the call, the other
    // node's error says so. Otherwise it may have run, unless the handler of a request-response call denies that by
    // throwing `notExecuted`.
    const hasRun = this.#method.isForwarder === true ? mayHaveRun(reason) : kind !== 'call' || !isNotExecuted(error);
    this.#port.fail(reason, this.#isHandlerEntered && hasRun);
    // Abort the signal if a source is still being read, so that it can stop.
    this.#end(this.#pump === undefined ? undefined : reason);
  }

  dropped(count: number): void {
    this.#shared.onItemsDropped(count);
  }

  /**
   * Validates an outgoing value, and returns what to send in its place. With `mayWait`, the result may be a promise.
   */
  check(value: unknown, mayWait: boolean): unknown {
    const { output } = this.#method;
    // Account the item's memory, because it may wait for credit. It is marked as finished immediately, but stays
    // charged until the next item, because its source retains it until then.
    this.#itemMemory?.add(value);
    this.#itemMemory?.markProcessed();
    if (!mayWait) return output === undefined ? value : checkValueSync(output, value, 'output');
    if (output === undefined) return this.#encodeAhead(value);
    const checked = checkValue(output, value, 'output');
    return isThenable(checked)
      ? Promise.resolve(checked).then((one) => this.#encodeAhead(one))
      : this.#encodeAhead(checked);
  }

  #encodeAhead(value: unknown): unknown {
    return this.#port.encodeAhead?.(value, this.#shared.clock) ?? value;
  }

  /** Serves a request-response call. If the handler is synchronous, responds without a promise or a timer. */
  #serveCall(input: unknown): void {
    const { input: inputSchema, output: outputSchema } = this.#method;
    try {
      const checked = inputSchema === undefined ? input : checkValue(inputSchema, input, 'input');
      const isEntered = !isPending(checked);
      const result = isEntered ? this.#enterHandler(checked) : checked;
      if (!isEntered || isPending(result) || outputSchema !== undefined) {
        this.#activate();
        void this.#awaitHandler(result, isEntered);
        return;
      }
      this.#respond(result);
    } catch (error) {
      this.fail(error);
    }
  }

  async #awaitHandler(pending: unknown, isEntered: boolean): Promise<void> {
    try {
      const result = isEntered ? pending : this.#enterHandler(await pending);
      const value = isObservable(result) ? await this.#readLast(result) : await result;
      const checked = this.check(value, true);
      // An unnecessary `await` would create two more promises.
      this.#respond(isThenable(checked) ? await checked : checked);
    } catch (error) {
      this.fail(error);
    }
  }

  #readLast(source: Observable<unknown>): Promise<unknown> {
    return this.#inSourceContext(() => this.#lastOf(source));
  }

  /**
   * The last item of an Observable. When the call ends first, the subscription ends too, and the promise stays pending.
   */
  #lastOf(source: Observable<unknown>): Promise<unknown> {
    return new Promise((resolve, reject) => {
      let last: { readonly value: unknown } | undefined;
      const subscription = source.subscribe({
        next: (value) => {
          last = { value };
        },
        error: reject,
        complete: () => {
          if (last === undefined) reject(new ClusterError('handler-failed', 'the Observable ended without an item'));
          else resolve(last.value);
        },
      });
      this.#responseSubscription = subscription;
      if (this.#ended) this.#stopSources();
    });
  }

  #respond(value: unknown): void {
    this.#onHandled();
    if (this.#ended) return;
    this.#port.answer(value);
    this.#end(undefined);
  }

  /** Registers a call that continues asynchronously: adds it to the active list and sets its deadline timer. */
  #activate(): void {
    if (this.#ended) return;
    this.#shared.activeCalls.add(this);
    if (this.deadlineAt !== Number.POSITIVE_INFINITY) this.#shared.deadlines.set(this, this.deadlineAt);
  }

  async #serveOneWay(input: unknown): Promise<void> {
    try {
      await this.#enterHandler(await this.#checkInput(input));
      this.complete();
    } catch (error) {
      this.fail(error);
    }
  }

  async #serveStream(input: unknown): Promise<void> {
    try {
      const source = this.#enterHandler(await this.#checkInput(input));
      // Await only a promise, because a Subject would lose what it emits meanwhile.
      this.#startPump(isThenable(source) ? await source : source);
    } catch (error) {
      this.fail(error);
    }
  }

  async #serveChannel(first: unknown): Promise<void> {
    const { inputWindow } = this.#shared;
    const queue = new CreditedQueue<unknown>(inputWindow, {
      request: (count) => this.#port.request(count),
      cancel: () => undefined,
    });
    this.#input = queue;
    if (first !== undefined) this.receive(first);
    // The item that came with the request takes a place in the queue.
    this.#port.request(first === undefined ? inputWindow : inputWindow - 1);
    try {
      // Yield first, so that no item reaches a local caller inside its own call.
      if (this.#port.link === undefined) await Promise.resolve();
      const source = this.#enterHandler(queue);
      this.#startPump(isThenable(source) ? await source : source);
    } catch (error) {
      this.fail(error);
    }
  }

  #startPump(source: unknown): void {
    if (this.#ended) {
      // The call ended before the handler returned its source.
      releaseSource(source);
      this.#onHandled();
      return;
    }
    this.#hasPushSource = isPushing(source);
    this.#itemMemory = this.#startItemAccounting();
    this.#pump = this.#inSourceContext(() => startPump(source, this));
    // The pump may have ended the call synchronously.
    if (this.#hasEnded()) this.#stopSources();
  }

  /**
   * Starts charging the memory of outgoing items to the authenticated caller. Not needed for a local caller, which
   * accounts its items itself, nor for a built-in service that sends to an edge (a connected cluster), whose items are
   * bytes or shared events.
   */
  #startItemAccounting(): HeldItems | undefined {
    const { link } = this.#port;
    if (link === undefined || (link.peer.account !== undefined && isSystemService(this.service))) return undefined;
    const owner = this.#findAuthenticatedCaller();
    return owner === undefined ? undefined : this.#shared.usage?.holdItems({ owner, quotas: noQuotas });
  }

  /**
   * The name under which the caller has authenticated: the account of the connection, the user named by the node that
   * accepted the request, or else the connected cluster that the call came from, which is the last name in the header
   * `via`. `undefined` for a call of a program in this cluster.
   */
  #findAuthenticatedCaller(): string | undefined {
    const { headers } = this.#head;
    return this.#port.link?.peer.account ?? headers?.['scalebus-user'] ?? headers?.['via']?.split(' ').at(-1);
  }

  #toLateWork(input: unknown): LateWork {
    const owner = this.#findAuthenticatedCaller() ?? `${this.service}.${this.method}`;
    return { owner, input, isBuiltIn: isSystemService(this.service) };
  }

  #accountLateMemory(): void {
    const held = [this.#head.headers, this.#input?.listHeld() ?? this.#unvalidatedInput];
    this.#releaseLateMemory ??= this.#shared.usage?.lateHandlers?.add(this, this.#toLateWork(held));
  }

  #onHandled(): void {
    this.isHandled = true;
    this.#releaseLateMemory?.();
    this.#setCountedAsLate(false);
  }

  #setCountedAsLate(isLate: boolean): void {
    if (isLate === this.#isCountedAsLate || isSystemService(this.service)) return;
    this.#isCountedAsLate = isLate;
    this.#shared.countLate(isLate ? 1 : -1);
  }

  #stopSources(): void {
    this.#pump?.stop();
    this.#responseSubscription?.unsubscribe();
    this.#itemMemory?.close();
    this.#itemMemory = undefined;
    this.isHandled = true;
    this.#setCountedAsLate(false);
    const release = this.#releaseLateMemory;
    if (release !== undefined) void Promise.resolve(this.#pump?.closing).then(release, release);
  }

  /** A method, so that the compiler does not narrow `#ended` across a call that may change it. */
  #hasEnded(): boolean {
    return this.#ended;
  }

  #checkInput(input: unknown): unknown {
    const { input: schema } = this.#method;
    return schema === undefined ? input : checkValue(schema, input, 'input');
  }

  #enterHandler(input: unknown): unknown {
    if (this.#ended) throw new ClusterError('cancelled', 'the call ended before its handler ran');
    const handler = this.idempotencyKey === undefined ? this.#method.handler : this.#withResponseStore();
    const { interceptors, scope } = this.#shared;
    this.#isHandlerEntered = true;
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

  #abortHandler(reason: ClusterError): void {
    this.#abortReason = reason;
    this.#abort?.abort(reason);
  }

  /**
   * Releases everything that the call holds. `reason` aborts the handler's signal; it is `undefined` if there is
   * nothing to abort.
   */
  #end(reason: ClusterError | undefined): void {
    this.#ended = true;
    this.#timing?.end();
    // The handler is still running, so it becomes a late handler.
    if (this.isLive && !this.isHandled) {
      this.#accountLateMemory();
      this.#setCountedAsLate(true);
    }
    this.#unvalidatedInput = undefined;
    this.#shared.deadlines.cancel(this);
    this.#shared.activeCalls.delete(this);
    // Fail the input of a channel, so that a handler never mistakes partial input for complete input. The exception is
    // a handler that returned a push source. It reads its input in a task that nobody awaits, where the error would be
    // an unhandled rejection, so its input ends normally.
    if (reason === undefined || this.#hasPushSource) this.#input?.end();
    else this.#input?.fail(reason);
    if (this.#pump !== undefined || this.#responseSubscription !== undefined) this.#stopSources();
    if (reason !== undefined && this.#responseStoreLimit === undefined) this.#abortHandler(reason);
    this.#shared.onCallEnded();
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
  return value instanceof Promise || isThenable(value) || isObservable(value);
}

/** Minimum fraction of its timeout that a queued call must have left to be started. */
const remainingFractionMin = 0.1;

const noHeaders: Readonly<Record<string, string>> = Object.freeze({});
