import { after, type MonotonicMs } from '../../../base/clock.js';
import { emptyBytes } from '../../../base/bytes.js';
import { ClusterError, notRun } from '../../../base/errors.js';
import { releaseSource } from '../../../base/release-source.js';
import type { WheelEntry } from '../../../base/time/timer-wheel.js';
import { isSystemService } from '../../access/system-names.js';
import type { StreamCaller } from '../call-scope.js';
import { retriedByCaller } from '../machine/retry-policy.js';
import type { ActiveCall } from './call-queue.js';
import { nameCall, rejectAtCaller } from './caller-stack.js';
import { type CallPlan, cancelledError, type ClientMethod } from './calling-context.js';
import { LocalAttempt } from './local-attempt.js';
import { findSizeFault } from '../payload-size.js';
import { captureEntry, type EnterContext } from '../emit-in.js';
import { ignoresCredit, type Pump, type PumpTarget, startPump } from '../pump.js';
import type { FailedAttempt } from '../remote-error.js';
import type { CallOptions } from '../service-types.js';
import { type AttemptListener, LinkAttempt, type StreamAttempt } from './stream-attempt.js';
import type { Target } from './target.js';

/** Gets the items of one call. `ended` or `failed` comes once, and nothing after it. */
export interface ItemReceiver<T> {
  /** See `AttemptListener.isFull`. */
  readonly held?: { readonly isFull: boolean } | undefined;
  item(value: T): void;
  ended(): void;
  /** `reject` is for a reader that awaits: it rejects with the error, and adds the awaiting functions to its stack. */
  failed(error: ClusterError, reject?: () => Promise<never>): void;
}

/** What a call with many items consists of. */
export interface StreamCallParts {
  readonly method: ClientMethod;
  /** The request of a stream, or the source of a channel. */
  readonly input: unknown;
  readonly options: CallOptions;
  readonly plan: CallPlan;
  /** Items that the handler may send at first. */
  readonly credit: number;
  /** Missing if the call inherits only from its reader. */
  readonly caller: StreamCaller | undefined;
}

/**
 * One call with many items: trying -> flowing -> ended. When an attempt certainly did not run, another instance is tried, as long as no item
 * has come and no handler has asked for the items of a channel.
 */
export class StreamCall implements AttemptListener, WheelEntry, PumpTarget, ActiveCall {
  readonly #parts: StreamCallParts;
  readonly #receiver: ItemReceiver<unknown>;
  /** On a node with contexts, the caller's. Items and credit arrive in that of the handler, or of whoever has opened the link. */
  readonly #enter: EnterContext | undefined;
  readonly deadlineAt: MonotonicMs;
  wheelNext: WheelEntry | undefined;
  wheelPrevious: WheelEntry | undefined;
  wheelSlot = -1;
  wheelTick = 0;
  liveNext: ActiveCall | undefined;
  livePrevious: ActiveCall | undefined;
  isLive = false;
  #current: StreamAttempt | undefined;
  #target: Target | undefined;
  #startedAt: MonotonicMs;
  #pump: Pump | undefined;
  #abort: AbortController | undefined;
  #excluded: readonly Target[] = [];
  #attempt = 0;
  #flowing = false;
  /** An attempt that failed may have entered a handler. */
  #hasRun = false;
  #ended = false;

  constructor(parts: StreamCallParts, receiver: ItemReceiver<unknown>) {
    this.#parts = parts;
    const { shared, service } = parts.method;
    const asReader = shared.contexts === undefined || isSystemService(service) ? undefined : captureEntry();
    this.#enter = asReader && (parts.caller?.enter(captureEntry) ?? asReader);
    this.#receiver = asReader === undefined ? receiver : receiveIn(receiver, asReader);
    this.#startedAt = shared.clock.now();
    this.deadlineAt = after(this.#startedAt, parts.plan.timeoutMs);
  }

  /** Makes the call. */
  begin(): void {
    this.#asCaller(() => this.#begin());
  }

  #begin(): void {
    const { shared, retry } = this.#parts.method;
    shared.counters.calls.add();
    shared.active.add(this);
    if (this.deadlineAt !== Number.POSITIVE_INFINITY) shared.deadlines.set(this, this.deadlineAt);
    this.#parts.plan.abort?.start((reason) => this.#giveUp(cancelledError(reason)));
    retry.earn();
    this.#try();
    const { method, input } = this.#parts;
    // A Subject does not repeat what it has emitted, so the subscription cannot wait for credit.
    if (method.kind === 'channel' && !this.#ended && !this.#flowing && ignoresCredit(input)) this.#startPump();
  }

  /** The reader wants more items. */
  request(count: number): void {
    if (!this.#ended) this.#current?.request(count);
  }

  /** The reader wants no more items, and hears nothing more. */
  cancel(): void {
    if (this.#ended) return;
    const attempt = this.#current;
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
    this.#giveUp(error);
  }

  onDeadline(): void {
    const { service, name, shared } = this.#parts.method;
    shared.counters.deadlines.add();
    this.#giveUp(new ClusterError('deadline-exceeded', `${service}.${name} ran out of time`), true);
  }

  value(value: unknown): void {
    if (this.#ended) return;
    this.#flowing = true;
    this.#receiver.item(value);
  }

  ended(): void {
    if (this.#ended) return;
    this.#end(false);
    this.#receiver.ended();
  }

  failed(failure: FailedAttempt): void {
    if (failure.error.node !== undefined) nameCall(failure.error, this.#parts.method);
    if (this.#ended) return;
    this.#attemptFailed(failure);
  }

  credited(): void {
    if (this.#ended || this.#parts.method.kind !== 'channel') return;
    this.#flowing = true;
    this.#asCaller(() => (this.#pump === undefined ? this.#startPump() : this.#pump.credited()));
  }

  stopped(): void {
    // Until then, another attempt may still need the items.
    if (this.#flowing) this.#asCaller(() => this.#pump?.stop());
  }

  get isInput(): boolean {
    return true;
  }

  /** Number of the caller's own items that may be sent now. */
  get credit(): number {
    return this.#ended ? 0 : (this.#current?.credit ?? 0);
  }

  get signal(): AbortSignal {
    this.#abort ??= new AbortController();
    if (this.#ended) this.#abort.abort();
    return this.#abort.signal;
  }

  item(value: unknown): void {
    this.#current?.next(value);
  }

  complete(): void {
    this.#current?.complete();
  }

  /** The source of a channel failed. The handler must not take the items before for all of them. */
  fail(cause: unknown): void {
    const error = ClusterError.from(cause, 'handler-failed');
    const attempt = this.#current;
    this.#current = undefined;
    attempt?.fail(error);
    this.#giveUp(error);
  }

  dropped(): void {
    // The program chose the policy that drops them.
  }

  check(value: unknown): unknown {
    return value;
  }

  #try(): void {
    const { method, options } = this.#parts;
    const now = method.shared.turn.now();
    this.#attempt += 1;
    const target = method.pool.choose(options, options.select ?? method.select, now, this.#excluded);
    if (target instanceof ClusterError) {
      this.#attemptFailed({ error: target, notExecuted: true, peerFailed: false });
      return;
    }
    this.#target = target;
    this.#startedAt = now;
    target.begin(now);
    if (target.isLocal) this.#openHere(target);
    else this.#openThere(target);
  }

  #openThere(target: Target): void {
    const { method, input, credit } = this.#parts;
    const { shared, kind } = method;
    const { link } = target;
    if (link === undefined) return this.#refused(target, 'down');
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
    const metadata = shared.routes.write(target, link, method, this.#head());
    const error = findSizeFault(link, metadata, data);
    if (error !== undefined) return this.#attemptFailed({ error, notExecuted: true, peerFailed: false });
    const interaction = kind === 'channel' ? 'channel' : 'stream';
    const stream = link.open({ kind: 'rpc', interaction, metadata, data, credit }, attempt);
    if (typeof stream === 'string') return this.#refused(target, stream);
    attempt.stream = stream;
    this.#current = attempt;
  }

  #openHere(target: Target): void {
    const { method, input, credit } = this.#parts;
    const { shared, kind, service, name, local } = method;
    let passed: unknown;
    try {
      if (kind === 'stream') passed = local.passItem(input);
    } catch (thrown) {
      const error = ClusterError.from(thrown, 'invalid-value');
      return this.#attemptFailed({ error, notExecuted: true, peerFailed: false });
    }
    const attempt = new LocalAttempt(this, credit, shared.origin, local);
    const served = shared.server.beginLocal(target.localRoute(service, name), kind, this.#head(), attempt.port);
    if (served instanceof ClusterError) {
      this.#attemptFailed({ error: served, notExecuted: true, peerFailed: false });
      return;
    }
    attempt.served = served;
    this.#current = attempt;
    served.start(passed);
  }

  #refused(target: Target, why: 'down' | 'full'): void {
    const code = why === 'full' ? 'overloaded' : 'not-executed';
    const error = new ClusterError(code, `the link to ${target.node} takes no call now`);
    this.#attemptFailed({ error, notExecuted: true, peerFailed: why === 'down' });
  }

  #head(): { remainingMs: number; depth: number; headers: CallPlan['headers'] } {
    const { timeoutMs, depth, headers } = this.#parts.plan;
    const left = this.deadlineAt - this.#parts.method.shared.turn.now();
    return { remainingMs: timeoutMs === Number.POSITIVE_INFINITY ? 0 : Math.max(1, Math.ceil(left)), depth, headers };
  }

  #asCaller(work: () => void): void {
    if (this.#enter === undefined) work();
    else this.#enter(work);
  }

  #startPump(): void {
    const pump = startPump(this.#parts.input, this);
    if (this.#ended) pump.stop();
    else this.#pump = pump;
  }

  #attemptFailed(failure: FailedAttempt): void {
    const { retry, idempotent, shared } = this.#parts.method;
    const target = this.#target;
    this.#leaveTarget(failure.peerFailed);
    this.#current = undefined;
    const { error, notExecuted } = failure;
    if (!notExecuted) this.#hasRun = true;
    // After an item even an idempotent stream is not repeated, because the reader would get the first items twice.
    const mayRepeat = idempotent && !this.#flowing && this.#parts.method.kind === 'stream';
    const judged = { code: error.code, notExecuted, idempotent: mayRepeat, attempt: this.#attempt };
    const isLeftToCaller = this.#parts.options[retriedByCaller]?.(error) === true;
    const delayMs = this.#flowing || isLeftToCaller ? undefined : retry.decide(judged);
    const retryAt = after(shared.clock.now(), delayMs ?? 0);
    if (delayMs === undefined || retryAt >= this.deadlineAt) {
      this.#end(false);
      // A refusal by this node is mostly made inside the caller's own call, and has its queue already.
      this.#tellFailure(error, !notExecuted || error.node !== undefined);
      return;
    }
    shared.counters.retries.add();
    if (target !== undefined) this.#excluded = [...this.#excluded, target];
    shared.clock.setTimer(retryAt, () => {
      if (!this.#ended) this.#try();
    });
  }

  /** `isOwn` says that the error belongs to this call alone, so its stack may be replaced. */
  #giveUp(reason: ClusterError, isOwn = false): void {
    if (this.#ended) return;
    const attempt = this.#current;
    const error = attempt === undefined && !this.#hasRun && !this.#flowing ? notRun(reason) : reason;
    this.#end(false);
    attempt?.cancel(error);
    this.#tellFailure(error, isOwn);
  }

  #tellFailure(error: ClusterError, needsCaller: boolean): void {
    const { method } = this.#parts;
    method.shared.counters.failed.add();
    this.#receiver.failed(error, needsCaller ? () => rejectAtCaller(method, error) : undefined);
  }

  #leaveTarget(peerFailed: boolean): void {
    const target = this.#target;
    this.#target = undefined;
    target?.end(this.#parts.method.shared.turn.now(), this.#startedAt, peerFailed);
  }

  #end(peerFailed: boolean): void {
    const { shared } = this.#parts.method;
    this.#ended = true;
    this.#leaveTarget(peerFailed);
    this.#current = undefined;
    shared.active.delete(this);
    shared.deadlines.cancel(this);
    this.#parts.plan.abort?.stop();
    if (this.#parts.method.kind === 'channel') this.#asCaller(() => this.#stopInput());
  }

  #stopInput(): void {
    if (this.#pump === undefined) releaseSource(this.#parts.input);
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
