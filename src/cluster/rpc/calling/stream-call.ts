import { after, type MonotonicMs } from '../../../base/clock.ts';
import { emptyBytes } from '../../../base/bytes.ts';
import { marksOf } from '../../../base/error-marks.ts';
import { ClusterError, markAsNotRun } from '../../../base/errors.ts';
import { releaseSource } from '../../../base/release-source.ts';
import type { WheelEntry } from '../../../base/time/timer-wheel.ts';
import { isSystemService } from '../../access/system-names.ts';
import type { StreamCaller } from '../call-scope.ts';
import { retriedByCaller } from '../machine/retry-policy.ts';
import type { ActiveCall } from './call-queue.ts';
import { nameCall, rejectAtCaller } from './caller-stack.ts';
import { type CallPlan, cancelledError, type ClientMethod } from './calling-context.ts';
import { LocalAttempt } from './local-attempt.ts';
import { findSizeError } from '../payload-size.ts';
import { captureContextRunner, type EnterContext } from '../emit-in.ts';
import { ignoresCredit, type Pump, type PumpTarget, startPump } from '../pump.ts';
import type { FailedAttempt } from '../remote-error.ts';
import { noteFailedCall } from '../server-errors.ts';
import type { ResolvedCallOptions } from '../service-types.ts';
import { type AttemptListener, LinkAttempt, type StreamAttempt } from './stream-attempt.ts';
import type { Target } from './target.ts';
import { toPlainInput } from '../plain-data.ts';

/** Gets the items of one call. `ended` or `failed` comes once, and nothing after it. */
export interface ItemReceiver<T> {
  /** Memory accounting of the reader's buffered items. While `isFull`, a handler on this node may send no more. */
  readonly held?: { readonly isFull: boolean } | undefined;
  item(value: T): void;
  ended(): void;
  /** `reject` is for a reader that awaits: it rejects with the error, and adds the awaiting functions to its stack. */
  failed(error: ClusterError, reject?: () => Promise<never>): void;
}

/** The parameters of a `StreamCall`. */
export interface StreamCallParts {
  readonly method: ClientMethod;
  /** The request of a stream, or the source of a channel. */
  readonly input: unknown;
  readonly options: ResolvedCallOptions;
  readonly plan: CallPlan;
  /** Initial credit of the handler: the number of items that it may send before more are requested. */
  readonly credit: number;
  /**
   * The async context of the code that called the method. `undefined` if the call inherits only from the code that
   * reads its items.
   */
  readonly caller: StreamCaller | undefined;
}

/**
 * The calling side of one stream or channel call, created each time an `ItemStream` is read. It chooses an instance of
 * the service (a `Target`), opens a `StreamAttempt` on it and passes the handler's items to the receiver. In a channel
 * the caller sends items too. A pump reads them from the caller's source, an iterable or Observable, as fast as the
 * handler grants credit, and passes them to this object.
 *
 * States:
 * - Trying: No item has moved yet. A failed attempt may be retried, preferably on another instance, if it certainly did
 *   not run or is an idempotent stream.
 * - Flowing: An item has arrived, or the handler of a channel has granted credit. Any failure is now final, because a
 *   retry would duplicate or lose items.
 * - Ended: By completion, failure, the deadline, cancellation or the node's stop.
 *
 * Invariants: at most one attempt is open. The receiver gets at most one of `ended` and `failed`, and neither after
 * `cancel`. Each `Target.begin` is matched by one `Target.end`. The source of a channel is closed when the call ends.
 */
export class StreamCall implements AttemptListener, WheelEntry, PumpTarget, ActiveCall {
  readonly #params: StreamCallParts;
  readonly #receiver: ItemReceiver<unknown>;
  /**
   * Enters the async context of the code that called the method. Set only on a node with context propagation. Credit
   * arrives in the context of a local handler or of whoever opened the link, and without this, the source of a channel
   * would be read on behalf of that unrelated request.
   */
  readonly #enterCallerContext: EnterContext | undefined;
  readonly deadlineAt: MonotonicMs;
  /**
   * The `wheel…` fields are managed by the timer wheel of deadlines, and the `live…` fields and `isLive` by the list of
   * active calls.
   */
  wheelNext: WheelEntry | undefined;
  wheelPrevious: WheelEntry | undefined;
  wheelSlot = -1;
  wheelTick = 0;
  liveNext: ActiveCall | undefined;
  livePrevious: ActiveCall | undefined;
  isLive = false;
  /** The open attempt. `undefined` between attempts and after the end. */
  #currentAttempt: StreamAttempt | undefined;
  /** The instance of the current attempt, whose `pending` count includes this call. */
  #target: Target | undefined;
  /** Start of the current attempt, for the latency of its target. */
  #startedAt: MonotonicMs;
  #pump: Pump | undefined;
  /** Controller of `signal`, which notifies a channel's source that the call has ended. Created on first use. */
  #abort: AbortController | undefined;
  /** Targets of failed attempts, which a retry avoids. */
  #failedTargets: readonly Target[] = [];
  /** Number of attempts so far, including the current one. */
  #attemptCount = 0;
  #hasStartedFlowing = false;
  /** True if a failed attempt may have entered a handler. */
  #mayHaveRun = false;
  #ended = false;

  constructor(parts: StreamCallParts, receiver: ItemReceiver<unknown>) {
    this.#params = parts;
    const { shared, service } = parts.method;
    // The constructor runs in the code that reads the stream. Items are delivered in that context, while the source of
    // a channel is read in the context of the code that called the method.
    const enterReaderContext =
      shared.contexts === undefined || isSystemService(service) ? undefined : captureContextRunner();
    this.#enterCallerContext = enterReaderContext && (parts.caller?.enter(captureContextRunner) ?? enterReaderContext);
    this.#receiver = enterReaderContext === undefined ? receiver : receiveIn(receiver, enterReaderContext);
    this.#startedAt = shared.clock.now();
    this.deadlineAt = after(this.#startedAt, parts.plan.timeoutMs);
  }

  /** Starts the first attempt, in the caller's context. */
  begin(): void {
    this.#runInCallerContext(() => this.#begin());
  }

  #begin(): void {
    const { shared, retry } = this.#params.method;
    shared.counters.calls.add();
    shared.active.add(this);
    if (this.deadlineAt !== Number.POSITIVE_INFINITY) shared.deadlines.set(this, this.deadlineAt);
    this.#params.plan.abort?.start((reason) => this.#terminate(cancelledError(reason)));
    // Each new call adds to the budget that limits retries.
    retry.refillBudget();
    this.#startAttempt();
    const { method, input } = this.#params;
    // A source that ignores credit, such as an RxJS Subject, does not replay what it has emitted. So subscribe to it
    // now instead of waiting for credit.
    if (method.kind === 'channel' && !this.#ended && !this.#hasStartedFlowing && ignoresCredit(input)) {
      this.#startPump();
    }
  }

  /** Grants the handler credit for `count` more items. */
  request(count: number): void {
    if (!this.#ended) this.#currentAttempt?.request(count);
  }

  /** Cancels the call for its reader. The receiver is not called again. */
  cancel(): void {
    if (this.#ended) return;
    const attempt = this.#currentAttempt;
    this.#end(false);
    attempt?.cancel(cancelledError(undefined));
  }

  get isFull(): boolean {
    return this.#receiver.held?.isFull === true;
  }

  get callCount(): number {
    return 1;
  }

  abandon(error: ClusterError): void {
    this.#terminate(error);
  }

  onDeadline(): void {
    const { service, name, shared } = this.#params.method;
    shared.counters.deadlines.add();
    this.#terminate(new ClusterError('deadline-exceeded', `${service}.${name} ran out of time`), true);
  }

  /** An item has arrived from the handler. This and the next four methods implement `AttemptListener`. */
  onItem(value: unknown): void {
    if (this.#ended) return;
    this.#hasStartedFlowing = true;
    this.#receiver.item(value);
  }

  ended(): void {
    if (this.#ended) return;
    this.#end(false);
    this.#receiver.ended();
  }

  failed(failure: FailedAttempt): void {
    // The stack of an error from a node shows only library code, so replace it with the name of the method.
    if (failure.error.node !== undefined) nameCall(failure.error, this.#params.method);
    if (this.#ended) return;
    this.#attemptFailed(failure);
  }

  /** The handler of a channel has granted credit for more of the caller's items. */
  onCreditGranted(): void {
    if (this.#ended || this.#params.method.kind !== 'channel') return;
    this.#hasStartedFlowing = true;
    this.#runInCallerContext(() => (this.#pump === undefined ? this.#startPump() : this.#pump.onCreditAvailable()));
  }

  /** The handler of a channel wants no more of the caller's items. */
  onInputCancelled(): void {
    // Before the call is flowing, another attempt may still need the items.
    if (this.#hasStartedFlowing) this.#runInCallerContext(() => this.#pump?.stop());
  }

  /**
   * The members from here to `check` implement `PumpTarget`. The items of this pump are the input of a call, not its
   * output.
   */
  get isInput(): boolean {
    return true;
  }

  /** Number of the caller's own items that may be sent now. */
  get credit(): number {
    return this.#ended ? 0 : (this.#currentAttempt?.credit ?? 0);
  }

  get signal(): AbortSignal {
    this.#abort ??= new AbortController();
    if (this.#ended) this.#abort.abort();
    return this.#abort.signal;
  }

  item(value: unknown): void {
    this.#currentAttempt?.next(this.#params.method.hasPlainInput === true ? toPlainInput(value) : value);
  }

  complete(): void {
    this.#currentAttempt?.complete();
  }

  /**
   * The source of a channel failed. The handler is notified, so that it does not mistake partial input for complete
   * input.
   */
  fail(cause: unknown): void {
    const error = ClusterError.from(cause, 'handler-failed');
    const attempt = this.#currentAttempt;
    this.#currentAttempt = undefined;
    attempt?.fail(error);
    this.#terminate(error);
  }

  dropped(): void {
    // Not counted: the program itself chose an overflow policy that drops items of its source.
  }

  check(value: unknown): unknown {
    return value;
  }

  #startAttempt(): void {
    const { method, options } = this.#params;
    const now = method.shared.turn.now();
    this.#attemptCount += 1;
    const target = method.pool.choose(options, options.select ?? method.select, now, this.#failedTargets);
    if (target instanceof ClusterError) {
      this.#attemptFailed({ error: target, notExecuted: true, peerFailed: false });
      return;
    }
    this.#target = target;
    this.#startedAt = now;
    target.begin(now);
    if (target.isLocal) this.#openLocal(target);
    else this.#openRemote(target);
  }

  #openRemote(target: Target): void {
    const { method, input, credit } = this.#params;
    const { shared, kind } = method;
    const { link } = target;
    if (link === undefined) {
      this.#onLinkRefused(target, 'down');
      return;
    }
    const codec = shared.values.codecFor(link, method.codec);
    let data = emptyBytes;
    try {
      if (kind === 'stream') data = codec.encode(input);
    } catch (cause) {
      const error = ClusterError.from(cause, 'invalid-value');
      this.#attemptFailed({ error, notExecuted: true, peerFailed: false });
      return;
    }
    const attempt = new LinkAttempt(this, codec, target.node, shared);
    const metadata = shared.routes.write(target, link, method, this.#buildCallHead());
    const error = findSizeError(link, metadata, data);
    if (error !== undefined) {
      this.#attemptFailed({ error, notExecuted: true, peerFailed: false });
      return;
    }
    const interaction = kind === 'channel' ? 'channel' : 'stream';
    const stream = link.open({ kind: 'rpc', interaction, metadata, data, credit }, attempt);
    if (typeof stream === 'string') {
      this.#onLinkRefused(target, stream);
      return;
    }
    attempt.stream = stream;
    this.#currentAttempt = attempt;
  }

  #openLocal(target: Target): void {
    const { method, input, credit } = this.#params;
    const { shared, kind, service, name, local } = method;
    let localInput: unknown;
    try {
      if (kind === 'stream') localInput = local.passItem(input);
    } catch (thrown) {
      const error = ClusterError.from(thrown, 'invalid-value');
      this.#attemptFailed({ error, notExecuted: true, peerFailed: false });
      return;
    }
    const attempt = new LocalAttempt(this, credit, shared.origin, local);
    const served = shared.server.beginLocal(
      target.localRoute(service, name),
      kind,
      this.#buildCallHead(),
      attempt.port,
    );
    if (served instanceof ClusterError) {
      this.#attemptFailed({ error: served, notExecuted: true, peerFailed: false });
      return;
    }
    attempt.served = served;
    this.#currentAttempt = attempt;
    served.start(localInput);
  }

  #onLinkRefused(target: Target, why: 'down' | 'full'): void {
    const code = why === 'full' ? 'overloaded' : 'not-executed';
    const error = new ClusterError(code, `the link to ${target.node} takes no call now`);
    this.#attemptFailed({ error, notExecuted: true, peerFailed: why === 'down' });
  }

  /** The metadata of an attempt. A `remainingMs` of 0 means no deadline. */
  #buildCallHead(): { remainingMs: number; depth: number; headers: CallPlan['headers'] } {
    const { timeoutMs, depth, headers } = this.#params.plan;
    const leftMs = this.deadlineAt - this.#params.method.shared.turn.now();
    return { remainingMs: timeoutMs === Number.POSITIVE_INFINITY ? 0 : Math.max(1, Math.ceil(leftMs)), depth, headers };
  }

  #runInCallerContext(work: () => void): void {
    if (this.#enterCallerContext === undefined) work();
    else this.#enterCallerContext(work);
  }

  #startPump(): void {
    const pump = startPump(this.#params.input, this);
    if (this.#ended) pump.stop();
    else this.#pump = pump;
  }

  #attemptFailed(failure: FailedAttempt): void {
    const { retry, idempotent, shared } = this.#params.method;
    const target = this.#target;
    this.#releaseTarget(failure.peerFailed);
    this.#currentAttempt = undefined;
    const { error, notExecuted } = failure;
    if (!notExecuted) this.#mayHaveRun = true;
    // After an item even an idempotent stream is not repeated, because the reader would get the first items twice.
    const mayRepeat = idempotent && !this.#hasStartedFlowing && this.#params.method.kind === 'stream';
    const attemptFailure = {
      code: error.code,
      notExecuted,
      idempotent: mayRepeat,
      attempt: this.#attemptCount,
      hasNoTarget: target === undefined,
    };
    const isRetriedElsewhere =
      this.#params.options[retriedByCaller]?.(error) === true || marksOf(error).retried === true;
    const delayMs = this.#hasStartedFlowing || isRetriedElsewhere ? undefined : retry.decide(attemptFailure);
    const retryAt = after(shared.clock.now(), delayMs ?? 0);
    if (delayMs === undefined || retryAt >= this.deadlineAt) {
      this.#end(false);
      // A local rejection is usually created inside the caller's own call, so its stack already shows the caller.
      this.#reportFailure(error, !notExecuted || error.node !== undefined, retry.hasRunOut(attemptFailure));
      return;
    }
    shared.counters.retries.add();
    if (target !== undefined) this.#failedTargets = [...this.#failedTargets, target];
    shared.clock.setTimer(retryAt, () => {
      if (!this.#ended) this.#startAttempt();
    });
  }

  /**
   * Ends the call from this side and cancels its attempt. `mayReplaceStack` means that the error belongs to this call
   * alone, so its stack may be replaced.
   */
  #terminate(reason: ClusterError, mayReplaceStack = false): void {
    if (this.#ended) return;
    const attempt = this.#currentAttempt;
    // If no handler can have been entered, mark the error as "did not run", so that the caller may safely try again.
    const error =
      attempt === undefined && !this.#mayHaveRun && !this.#hasStartedFlowing ? markAsNotRun(reason) : reason;
    this.#end(false);
    attempt?.cancel(error);
    this.#reportFailure(error, mayReplaceStack);
  }

  #reportFailure(error: ClusterError, needsCallerStack: boolean, hasRunOut = false): void {
    const { method } = this.#params;
    method.shared.counters.failed.add();
    noteFailedCall(method.service, error, hasRunOut);
    this.#receiver.failed(error, needsCallerStack ? () => rejectAtCaller(method, error) : undefined);
  }

  /** `peerFailed` counts the attempt against the target's circuit breaker. */
  #releaseTarget(peerFailed: boolean): void {
    const target = this.#target;
    this.#target = undefined;
    target?.end(this.#params.method.shared.turn.now(), this.#startedAt, peerFailed);
  }

  #end(peerFailed: boolean): void {
    const { shared } = this.#params.method;
    this.#ended = true;
    this.#releaseTarget(peerFailed);
    this.#currentAttempt = undefined;
    shared.active.delete(this);
    shared.deadlines.cancel(this);
    this.#params.plan.abort?.stop();
    if (this.#params.method.kind === 'channel') this.#runInCallerContext(() => this.#stopInput());
  }

  #stopInput(): void {
    if (this.#pump === undefined) releaseSource(this.#params.input);
    else this.#pump.stop();
    this.#abort?.abort();
  }
}

function receiveIn(receiver: ItemReceiver<unknown>, enter: EnterContext): ItemReceiver<unknown> {
  return {
    held: receiver.held,
    item: (value) => enter(() => receiver.item(value)),
    ended: () => enter(() => receiver.ended()),
    failed: (error, reject) => enter(() => receiver.failed(error, reject)),
  };
}
