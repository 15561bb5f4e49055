import { emptyBytes } from '../../../base/bytes.ts';
import { after, type MonotonicMs } from '../../../base/clock.ts';
import { marksOf } from '../../../base/error-marks.ts';
import { ClusterError, markAsNotRun } from '../../../base/errors.ts';
import type { PayloadView } from '../../../base/payload-view.ts';
import type { Codec } from '../../../io/codec/api.ts';
import type { Timing } from '../../../io/metrics/latency.ts';
import {
  type Link,
  type Stream,
  type StreamFault,
  type StreamKind,
  type StreamRequest,
  type StreamSink,
} from '../../link/api.ts';
import { type AttemptFailure, retriedByCaller } from '../machine/retry-policy.ts';
import { rejectAtCaller } from './caller-stack.ts';
import { CallQueue, type QueuedCall } from './call-queue.ts';
import type { CallPlan, ClientMethod } from './calling-context.ts';
import { cancelledError } from './calling-context.ts';
import { LinkCodec } from '../link-values.ts';
import { findSizeError } from '../payload-size.ts';
import { decodeData, releaseData } from '../raw-codec.ts';
import { readError, toFailedAttempt, writeError } from '../remote-error.ts';
import { noteFailedCall } from '../server-errors.ts';
import type { ResponsePort } from '../serving/response-port.ts';
import type { ServedCall } from '../serving/served-call.ts';
import type { Target } from './target.ts';

/**
 * The calling side of one request-response or one-way call. `callOnce` creates it and calls `begin`.
 *
 * Each attempt chooses a *target*, which is the method on one instance of the service, and opens an RSocket stream or
 * starts a local `ServedCall`. After a failure, `RetryPolicy` decides whether the call waits and tries again. The call
 * ends with the response or the last failure, or when its deadline passes, its signal aborts or the node stops. A
 * one-way call succeeds as soon as it is handed over.
 *
 * Invariants: `queue` is set exactly while the call is unsettled, so callbacks check it to ignore late events. At most
 * one attempt is open, and each `Target.begin` is matched by one `Target.end`. An error says that the call did not run
 * only if no attempt may have entered a handler.
 *
 * This is a hot path. One object is the request of the stream, the listener for its frames (`StreamSink`), the
 * `CallQueue` entry, and the recipient of a local handler's response (`ResponsePort`). So a plain call allocates one
 * object and one promise, with no closures and no timer. For the same reason, times come from a clock that reuses one
 * reading for a burst of calls.
 */
export class UnaryCall implements StreamRequest, StreamSink, ResponsePort, QueuedCall {
  readonly #method: ClientMethod;
  readonly #input: unknown;
  readonly #plan: CallPlan;
  #resolve: (value: unknown) => void = ignoreResult;
  /** The time from which the deadline is measured. */
  #begunAt: MonotonicMs;
  /** The linked list that enforces this call's deadline. Set from `begin` until the call has its result. */
  queue: CallQueue | undefined;
  queueNext: QueuedCall | undefined;
  queuePrevious: QueuedCall | undefined;
  metadata: Uint8Array = emptyBytes;
  data: Uint8Array = emptyBytes;
  /** The codec that encoded `data`. */
  #codec: Codec | undefined;
  /** The instance of the current attempt, whose `pending` count includes this call. */
  #target: Target | undefined;
  /** The current attempt: a stream to another node, or a local call. `undefined` between attempts. */
  #currentAttempt: Stream | ServedCall | undefined;
  /** The failed attempts. `undefined` until one has failed and is retried. */
  #pastAttempts: PastAttempts | undefined;
  /** Measures the call for the latency metric. */
  #timing: Timing | undefined;

  constructor(method: ClientMethod, input: unknown, plan: CallPlan) {
    this.#method = method;
    this.#input = input;
    this.#plan = plan;
    // This reading of the clock is used for the deadline, the choice of an instance and the latency of the first
    // attempt.
    this.#begunAt = method.shared.turn.now();
  }

  get deadlineAt(): MonotonicMs {
    return after(this.#begunAt, this.#plan.timeoutMs);
  }

  /** Makes the call. The promise settles by the deadline at the latest. */
  begin(): Promise<unknown> {
    // V8 inlines this function, which saves 100 ns.
    const promise = new Promise<unknown>((resolve) => {
      this.#resolve = resolve;
    });
    const { shared, retry, kind } = this.#method;
    shared.counters.calls.add();
    if (kind === 'call') this.#timing = shared.counters.latency?.begin(shared.clock, this.#begunAt);
    (this.#plan.queue ?? new CallQueue(shared)).add(this);
    this.#plan.abort?.start((reason) => this.#terminate(cancelledError(reason), false));
    // Each new call adds to the budget that limits retries.
    retry.refillBudget();
    this.#startAttempt(this.#begunAt);
    return promise;
  }

  /** Fails the call because this node is stopping. */
  abandon(error: ClusterError): void {
    this.#terminate(error, false);
  }

  onDeadline(): void {
    const staleMs = this.#method.shared.turn.staleMs(this.#begunAt);
    if (staleMs > 0) {
      // `#begunAt` is a cached time, which was `staleMs` too early. Extend the deadline, so that the call gets its full
      // timeout.
      this.#begunAt = after(this.#begunAt, staleMs);
      return;
    }
    this.#method.shared.counters.deadlines.add();
    const { service, name } = this.#method;
    const at = this.#target === undefined ? '' : ` at ${this.#target.node}`;
    const text = `${service}.${name}${at} did not answer within ${Math.round(this.#plan.timeoutMs)} ms`;
    this.#terminate(new ClusterError('deadline-exceeded', text), true);
  }

  onNext(payload: PayloadView): void {
    if (this.queue === undefined) return;
    this.#markRouteKnown();
    const codec = this.#codec ?? this.#method.codec;
    try {
      const value = decodeData(codec, payload);
      this.#releaseInput(codec);
      this.#succeed(value);
    } catch (error) {
      this.#onAttemptFailed(ClusterError.from(error, 'protocol'), false, false);
    }
  }

  onComplete(): void {
    if (this.queue !== undefined && this.#currentAttempt !== undefined) this.#succeed(undefined);
  }

  onFail(streamError: StreamFault): void {
    if (this.queue === undefined) return;
    // Only a client of a single RSocket server has this: the server's reason for closing the connection.
    const serverEnd = this.#method.shared.findCloseReason?.();
    const { error, notExecuted, peerFailed } = toFailedAttempt(streamError, this.#target?.node ?? '', serverEnd);
    if (streamError.kind === 'remote' && !notExecuted) this.#markRouteKnown();
    this.#onAttemptFailed(error, notExecuted, peerFailed);
  }

  onCredit(): void {
    // The request is all that a call sends.
  }

  onCancel(): void {
    // The request is all that a call sends.
  }

  /** Implements `StreamRequest`. */
  get kind(): StreamKind {
    return 'rpc';
  }

  /** Implements `StreamRequest`: the call accepts one response. */
  get credit(): number {
    return 1;
  }

  /** Implements `StreamRequest`. */
  get interaction(): 'fire-and-forget' | 'response' {
    return this.#method.kind === 'one-way' ? 'fire-and-forget' : 'response';
  }

  /** The caller's name, for a local handler. */
  get caller(): string {
    return this.#method.shared.origin.node;
  }

  /** Receives the response of a local handler. */
  answer(value: unknown): void {
    if (this.queue === undefined) return;
    this.#succeed(this.#method.local.passResponse(value));
  }

  item(value: unknown): void {
    this.answer(value);
  }

  complete(): void {
    this.answer(undefined);
  }

  /** Receives the error of a local handler. `ran` is false if the handler was never entered. */
  fail(error: ClusterError, ran: boolean): void {
    if (this.queue === undefined) return;
    // Encode and decode the error as for a link, so that it looks the same wherever the handler ran.
    const { origin } = this.#method.shared;
    this.#onAttemptFailed(readError(writeError(error, ran, origin), origin.node), !ran, false);
  }

  request(): void {
    // The caller has no items to send.
  }

  #startAttempt(now: MonotonicMs): void {
    const { pool, select } = this.#method;
    const { options } = this.#plan;
    const target = pool.choose(options, options.select ?? select, now, this.#pastAttempts?.targets ?? noTargets);
    if (target instanceof ClusterError) {
      this.#target = undefined;
      this.#onAttemptFailed(target, true, false);
      return;
    }
    this.#target = target;
    if (this.#pastAttempts !== undefined) this.#pastAttempts.retriedAt = now;
    target.begin(now);
    if (target.isLocal) this.#callLocal(target, now);
    else this.#callRemote(target, now);
  }

  #callRemote(target: Target, now: MonotonicMs): void {
    const { codec: methodCodec, kind, shared } = this.#method;
    const { link } = target;
    const codec = link === undefined ? methodCodec : shared.values.codecFor(link, methodCodec);
    if (codec !== this.#codec && !this.#encode(codec)) return;
    if (link !== undefined) {
      this.metadata = this.#encodeMetadata(target, link, now);
      const sizeError = findSizeError(link, this.metadata, this.data);
      if (sizeError !== undefined) {
        this.#onAttemptFailed(sizeError, true, false);
        return;
      }
    }
    // `open` returns the stream, or a string that says why the link refused it.
    const opened = link?.open(this, this);
    if (opened === undefined || typeof opened === 'string') {
      const code = opened === 'full' ? 'overloaded' : 'not-executed';
      this.#onAttemptFailed(
        new ClusterError(code, `the link to ${target.node} takes no call now`),
        true,
        opened !== 'full',
      );
      return;
    }
    this.#currentAttempt = opened;
    if (kind === 'one-way') this.#succeed(undefined);
  }

  #callLocal(target: Target, now: MonotonicMs): void {
    const { service, name, kind, shared, local } = this.#method;
    let input: unknown;
    try {
      input = local.passInput(this.#input);
    } catch (error) {
      this.#onAttemptFailed(ClusterError.from(error, 'invalid-value'), true, false);
      return;
    }
    const served = shared.server.beginLocal(target.localRoute(service, name), kind, this.#buildCallHead(now), this);
    if (served instanceof ClusterError) {
      this.#onAttemptFailed(served, true, false);
      return;
    }
    // A one-way call resolves before its handler starts, so check now whether it would be rejected.
    const refusal = kind === 'one-way' ? served.findRefusal(input) : undefined;
    if (refusal !== undefined) {
      this.#onAttemptFailed(refusal, true, false);
      return;
    }
    this.#currentAttempt = served;
    // Start in a microtask, so that a local handler, like a remote one, never runs inside the caller's own call.
    void resolved.then(() => served.start(input));
    if (kind === 'one-way' && this.queue !== undefined) this.#succeed(undefined);
  }

  /** The metadata of the request. */
  #encodeMetadata(target: Target, link: Link, now: MonotonicMs): Uint8Array {
    const { routes } = this.#method.shared;
    const { route } = target;
    const { depth, headers } = this.#plan;
    // Calls that are not nested and have no headers differ only in their remaining time. If that is the same as in the
    // last such call, reuse its encoded metadata.
    const isPlain = depth === 1 && headers === undefined && route?.link === link;
    if (isPlain && route.cachedMetadata !== undefined && route.cachedRemainingMs === this.#remainingMs(now)) {
      return route.cachedMetadata;
    }
    return routes.write(target, link, this.#method, this.#buildCallHead(now));
  }

  /** The remaining time to send with the request. 0 means that the call has no deadline. */
  #remainingMs(now: MonotonicMs): number {
    const { timeoutMs } = this.#plan;
    if (timeoutMs === Number.POSITIVE_INFINITY) return 0;
    // The first attempt has the full timeout. Computing it as a difference of two times would sometimes round it up.
    return Math.max(1, Math.ceil(this.#pastAttempts === undefined ? timeoutMs : this.deadlineAt - now));
  }

  #buildCallHead(now: MonotonicMs): { remainingMs: number; depth: number; headers: CallPlan['headers'] } {
    const { depth, headers } = this.#plan;
    return { remainingMs: this.#remainingMs(now), depth, headers };
  }

  /**
   * Encodes the input. If that throws, it fails the attempt and returns false. A link's codec may replace field names
   * by numbers that only that link's peer knows, so a retry on another link first converts the bytes to a
   * self-contained form.
   */
  #encode(codec: Codec): boolean {
    const previousCodec = this.#codec;
    try {
      if (previousCodec === undefined) this.data = codec.encode(this.#input);
      else if (previousCodec instanceof LinkCodec) this.data = previousCodec.toSelfContained(this.data);
      this.#codec = codec;
      return true;
    } catch (error) {
      this.#onAttemptFailed(ClusterError.from(error, 'invalid-value'), true, false);
      return false;
    }
  }

  /**
   * Returns the encoded input to the buffer pool, if the link has copied it. Not after a retry, because the link of an
   * earlier attempt may still send it.
   */
  #releaseInput(codec: Codec): void {
    const current = this.#currentAttempt;
    const isCopied = current !== undefined && 'isRequestCopied' in current && current.isRequestCopied;
    if (isCopied && this.#pastAttempts === undefined) releaseData(codec, this.data);
  }

  #succeed(value: unknown): void {
    this.#releaseTarget(false);
    this.#cleanUp();
    this.#resolve(value);
  }

  /**
   * Rejects by resolving with a rejected promise. A pending call thus holds no `reject` function, which is one object
   * less for the garbage collector to copy.
   */
  #reject(cause: ClusterError, needsCallerStack: boolean, hasRunOut = false): void {
    this.#method.shared.counters.failed.add();
    noteFailedCall(this.#method.service, cause, hasRunOut);
    this.#resolve(needsCallerStack ? rejectAtCaller(this.#method, cause) : Promise.reject(cause));
  }

  /**
   * Handles a failed attempt: schedules a retry, or rejects the call. `notExecuted` is true if the attempt certainly
   * did not enter a handler. `peerFailed` is true if the failure counts against the target's circuit breaker.
   */
  #onAttemptFailed(error: ClusterError, notExecuted: boolean, peerFailed: boolean): void {
    const { shared, retry, idempotent } = this.#method;
    const target = this.#target;
    this.#releaseTarget(peerFailed);
    this.#currentAttempt = undefined;
    const past = this.#pastAttempts;
    const attempt = (past?.count ?? 0) + 1;
    const failure = { code: error.code, notExecuted, idempotent, attempt, hasNoTarget: target === undefined };
    const delayMs = this.#findRetryDelay(error, failure);
    const retryAt = after(shared.clock.now(), delayMs ?? 0);
    if (delayMs === undefined || retryAt >= this.deadlineAt) {
      this.#cleanUp();
      // `notExecuted` applies only to the last attempt. If an earlier one may have run, report its error instead.
      const reported = notExecuted ? (past?.errorThatMayHaveRun ?? error) : error;
      // A local rejection is usually created inside the caller's own call, so its stack already shows the caller.
      this.#reject(reported, !notExecuted || reported.node !== undefined, retry.hasRunOut(failure));
      return;
    }
    shared.counters.retries.add();
    const earlierTargets = past?.targets ?? noTargets;
    this.#pastAttempts = {
      count: attempt,
      targets: target === undefined ? earlierTargets : [...earlierTargets, target],
      errorThatMayHaveRun: notExecuted ? past?.errorThatMayHaveRun : error,
      retriedAt: undefined,
    };
    shared.clock.setTimer(retryAt, () => {
      if (this.queue !== undefined) this.#startAttempt(shared.turn.now());
    });
  }

  #findRetryDelay(error: ClusterError, failure: AttemptFailure): number | undefined {
    if (this.#plan.options[retriedByCaller]?.(error) === true || marksOf(error).retried === true) return undefined;
    return this.#method.retry.decide(failure);
  }

  /**
   * Ends the call from this side and cancels its attempt. With `peerFailed`, this counts against the target's circuit
   * breaker.
   */
  #terminate(reason: ClusterError, peerFailed: boolean): void {
    if (this.queue === undefined) return;
    const current = this.#currentAttempt;
    const error = this.#mayHaveRun() ? reason : markAsNotRun(reason);
    this.#releaseTarget(peerFailed);
    this.#cleanUp();
    current?.cancel(error);
    // `true` replaces the error's stack with that of the awaiting code. That is done only for a deadline error, which
    // was created for this call. Others, such as the error of a stopping node, may be shared by many calls.
    this.#reject(error, error.code === 'deadline-exceeded');
  }

  #mayHaveRun(): boolean {
    const current = this.#currentAttempt;
    if (this.#pastAttempts?.errorThatMayHaveRun !== undefined) return true;
    if (current === undefined) return false;
    // For a remote attempt it is unknown whether the handler was entered, so assume that it was.
    return 'isEntered' in current ? current.isEntered : true;
  }

  #releaseTarget(peerFailed: boolean): void {
    const target = this.#target;
    if (target === undefined) return;
    this.#target = undefined;
    const { clock, turn } = this.#method.shared;
    // The cached clock allocates a promise for each new reading, to clear its cache later. That pays off only if other
    // pending calls can reuse the reading.
    const now = target.pending > 1 ? turn.now() : clock.now();
    target.end(now, this.#pastAttempts?.retriedAt ?? this.#begunAt, peerFailed);
  }

  #cleanUp(): void {
    this.#timing?.end();
    this.#currentAttempt = undefined;
    this.queue?.delete(this);
    this.#plan.abort?.stop();
  }

  /**
   * Records that the peer knows the route number, so that later calls need not define it. On one link, that number
   * stands for the names of the service, the instance and the method.
   */
  #markRouteKnown(): void {
    const route = this.#target?.route;
    const current = this.#currentAttempt;
    const link = current !== undefined && 'link' in current ? current.link : undefined;
    if (route !== undefined && route.link === link) route.isKnownToPeer = true;
  }
}

/** The failed attempts of a call. */
interface PastAttempts {
  readonly count: number;
  readonly targets: readonly Target[];
  /** The error of the last attempt that may have entered a handler. */
  readonly errorThatMayHaveRun: ClusterError | undefined;
  /** Start time of the retry that followed these attempts, once it has begun. */
  retriedAt: MonotonicMs | undefined;
}

const noTargets: readonly Target[] = [];
const resolved = Promise.resolve();

function ignoreResult(): void {
  // Replaced when `begin` makes the promise.
}
