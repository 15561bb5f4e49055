import type { CancelToken } from '../../base/cancel.ts';
import { after, type Clock, type MonotonicMs } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import type { NodeId } from '../../base/ids.ts';
import type { Unlisten } from '../../base/listeners.ts';
import type { PayloadView } from '../../base/payload-view.ts';
import type { WheelEntry } from '../../base/time/timer-wheel.ts';
import type { Link, Stream, StreamFault, StreamSink } from '../../cluster/link/api.ts';
import { missingRegistryRemedy } from './cluster-setup.ts';
import type { KeyCall as KeyCallRequest } from './api.ts';
import { findMissingMethod } from './api/missing-method.ts';
import type { ArrivedCall, CallId } from './arrived-call.ts';
import { streamFailureToError, findSizeError, isRefusal } from './call-errors.ts';
import type { CallQueue, QueuedCall } from './call-queue.ts';
import { callId, readOwner, writeCallHead, takeData } from './call-wire.ts';

/**
 * Where to send a call: to this node (`here`), over a link, or nowhere yet (`wait`). `no-role` means that no node has
 * the role.
 */
export type CallTarget =
  | { readonly kind: 'here'; readonly owner: string; readonly route: { serve(call: ArrivedCall): void } }
  | { readonly kind: 'link'; readonly owner: string; readonly route: Link }
  | { readonly kind: 'wait' }
  | { readonly kind: 'no-role' };

/** The services that a `KeyCall` uses. `KeyCaller` implements them. */
export interface KeyCallContext {
  readonly self: NodeId;
  readonly clock: Clock;
  readonly isStopped: boolean;
  /**
   * The lowest number among this node's open repeatable calls. No call with a lower number is resent, so owners can
   * forget the responses that they stored for those.
   */
  readonly oldestOpen: number;
  /** Returns a strictly increasing number. */
  nextSequence(): number;
  /** Finds the route to the key's owner. `hint` is the owner that a redirect named. */
  findTarget(queue: CallQueue, hint: string | undefined): CallTarget;
  /** True if a role cannot serve, because it is strict and no registry has appeared. */
  missesRegistry(role: string): boolean;
  /** A node whose version of the role has this method. */
  findNodeWith(role: string, method: string): string | undefined;
  /**
   * Registers the call's queue, to be resumed when the owner may be known. Returns false if too many calls are open.
   */
  wait(call: KeyCall): boolean;
  /**
   * Removes the call from its queue, and returns the separate queue of the calls to its key that wait for another
   * version of the role.
   */
  park(call: KeyCall): CallQueue;
  /** Called once when the call has ended. */
  ended(call: KeyCall): void;
}

/**
 * One outgoing call to the owner of a key, from `Placement.call` until its promise settles. The owner may be this node,
 * and may change meanwhile. The key belongs to a *role*, a kind of keys such as the objects of one type. To save
 * allocations, this object is also the listener of its response stream and its own entry in the timer wheel.
 *
 * A call is waiting in its `CallQueue` (`#sentTo` is undefined), in flight to a node (`#sentTo` is set), or over. It
 * goes back to waiting when the node redirects or refuses it, or runs a version that does not have its method yet.
 * After a lost link it is resent only if it is *repeatable*, which the caller requests with `request.repeat`.
 *
 * Invariants:
 * - `queue.sent` counts exactly the calls in flight.
 * - A call with `request.ordered` does not overtake an earlier call to the same key, unless that one is *parked*: moved
 *   to a separate queue because the owner does not have its method.
 * - At the deadline, the error says `ran: false` only if no attempt can have reached the handler.
 */
export class KeyCall implements ArrivedCall, QueuedCall, StreamSink, WheelEntry {
  readonly request: KeyCallRequest;
  readonly deadlineAt: MonotonicMs;
  /** The number by which the owner recognizes a repeatable call when it is resent; 0 for other calls. */
  readonly repeatNumber: number;
  /** The position of this call among all calls of this node. Its queue resends waiting calls in this order. */
  readonly sequence: number;
  /** The queue of the calls to this key. A call that is not ordered has a queue of its own. */
  queue: CallQueue;
  isOver = false;
  /** These four fields belong to the timer wheel that tracks the deadline. */
  wheelNext: WheelEntry | undefined = undefined;
  wheelPrevious: WheelEntry | undefined = undefined;
  wheelSlot = -1;
  wheelTick = 0;
  readonly #context: KeyCallContext;
  readonly #timeoutMs: number;
  #resolve: (response: Uint8Array) => void = ignore;
  #reject: (error: ClusterError) => void = ignore;
  #unlisten: Unlisten | undefined;
  #stream: Stream | undefined;
  /** The owner to which the call is in flight; `undefined` while it waits. */
  #sentTo: string | undefined;
  /** True once the current attempt was sent over a link, or has entered the local handler. */
  #mayHaveRun = false;
  /** True if an earlier attempt lost its link, and so may have run. */
  #hadLostAttempt = false;
  /** True once the call has waited. Until then its remaining time is the full timeout, without a read of the clock. */
  #hasWaited = false;
  /** How often the call was redirected by a node that does not own the key. */
  #redirects = 0;
  /** Set when an owner did not have the method: that owner, its error and the method. */
  #missingMethod:
    | { readonly owner: string | undefined; readonly error: ClusterError; readonly method: string }
    | undefined = undefined;

  constructor(context: KeyCallContext, request: KeyCallRequest, repeatNumber: number, queue: CallQueue) {
    this.#context = context;
    this.request = request;
    this.repeatNumber = repeatNumber;
    this.queue = queue;
    this.sequence = context.nextSequence();
    this.#timeoutMs = request.timeoutMs ?? timeoutMsDefault;
    this.deadlineAt = after(context.clock.now(), this.#timeoutMs);
  }

  get key(): string {
    return this.request.key;
  }

  get body(): Uint8Array {
    return this.request.body;
  }

  get from(): string {
    return this.#context.self.name;
  }

  get id(): CallId | undefined {
    return callId(this.#context.self, this.repeatNumber, this.#context.oldestOpen);
  }

  begin(): Promise<Uint8Array> {
    const promise = new Promise<Uint8Array>(capture);
    this.#resolve = captured.resolve;
    this.#reject = captured.reject;
    if (this.request.cancel !== undefined) this.#listenForCancel(this.request.cancel);
    if (!this.isOver) this.attempt(undefined);
    return promise;
  }

  /** Sends the call to the owner, as far as this node knows it. */
  attempt(hint: string | undefined): void {
    const { request, queue } = this;
    const target = this.#context.findTarget(queue, hint);
    if (target.kind === 'no-role' && !this.#hadLostAttempt && !this.#mayAnnouncementBePending) {
      this.#rejectWith(new ClusterError('not-found', `no node has the role ${request.role}`, { ran: false }));
      return;
    }
    if (target.kind === 'wait' || target.kind === 'no-role' || !this.#maySendTo(target)) {
      this.#returnToQueue();
      return;
    }
    // Ordered calls that are in flight together form a series. Once the receiver has refused one of them, it refuses
    // the rest of that series too, so that none overtakes the refused call. With nothing in flight, a new series
    // begins.
    if (queue.sent === 0 && request.ordered === true) queue.series = this.#context.nextSequence();
    queue.route = target.route;
    queue.sent += 1;
    this.#sentTo = target.owner;
    if (target.kind === 'here') target.route.serve(this);
    else this.#send(target.route, target.owner);
  }

  onDeadline(): void {
    if (this.#context.isStopped) {
      const ran = this.#mayHaveRun || this.#hadLostAttempt ? {} : { ran: false };
      this.#rejectWith(new ClusterError('stopped', `node ${this.from} was stopped`, ran));
      return;
    }
    const missingMethodNote = this.#describeMissingMethod();
    // If no node has the method any more, report the owner's original error instead of a timeout.
    if (this.#missingMethod !== undefined && missingMethodNote === '' && !this.#mayHaveRun && !this.#hadLostAttempt) {
      this.#rejectWith(this.#missingMethod.error);
      return;
    }
    const what = `${this.key} of ${this.request.role}`;
    const cause = this.#context.missesRegistry(this.request.role)
      ? `, for want of a registry: ${missingRegistryRemedy}`
      : '';
    const time = `within ${this.#timeoutMs} ms${cause}`;
    this.#rejectWith(
      this.#mayHaveRun || this.#hadLostAttempt
        ? new ClusterError(
            'deadline-exceeded',
            `${this.#sentTo ?? 'the owner'} did not answer for ${what} ${time}${missingMethodNote}`,
          )
        : new ClusterError(
            'unavailable',
            `${what} had no owner ${missingMethodNote === '' ? '' : 'with the method '}${time}${missingMethodNote}`,
            {
              ran: false,
            },
          ),
    );
  }

  /** Called when the local handler starts. */
  entered(): void {
    this.#mayHaveRun = true;
  }

  respond(response: Uint8Array): void {
    if (this.#markEnded()) this.#resolve(response);
  }

  /** Called when the node does not own the key. `owner` is the node that it redirects to, if it knows one. */
  moved(owner: string | undefined): void {
    if (this.isOver) return;
    this.#redirects += 1;
    this.queue.hint = owner;
    this.#returnToQueue();
    const { clock } = this.#context;
    if (this.#redirects < redirectsBeforeBackoff) this.#resumeQueue();
    else if (this.#redirects < 4 * redirectsBeforeBackoff) {
      clock.setTimer(after(clock.now(), this.#redirects), () => this.queue.resume());
    }
  }

  fail(error: ClusterError, ran: boolean): void {
    if (this.isOver) return;
    this.#stream = undefined;
    // After a lost link the call may have run, so only a repeatable one is resent.
    const shouldResend = error.code === 'link-lost' && this.repeatNumber > 0;
    this.#hadLostAttempt ||= shouldResend;
    if (shouldResend || isRefusal(error, ran) || this.#shouldWaitForMethod(error)) this.#returnToQueue();
    else this.#rejectWith(error);
  }

  /** The owner to which the call is in flight; `undefined` while it waits. */
  get sentTo(): string | undefined {
    return this.#sentTo;
  }

  /** Stops waiting for the response to the attempt in flight, as if its link were lost. */
  abandonAttempt(): void {
    this.#stream?.cancel();
    this.fail(new ClusterError('link-lost', `${this.key} of ${this.request.role} has changed its owner`), true);
  }

  onNext(payload: PayloadView): void {
    // A response with metadata is a redirect.
    if (payload.metadataLength > 0) this.moved(readOwner(payload));
    else this.respond(takeData(payload));
  }

  onComplete(): void {
    // The response already ends the stream.
  }

  onFail(failure: StreamFault): void {
    const error = streamFailureToError(failure, this.#sentTo ?? '');
    this.fail(error, error.ran !== false);
  }

  onCredit(): void {
    // The request is all that is sent.
  }

  onCancel(): void {
    // The request is all that is sent, so there is nothing to cancel.
  }

  #listenForCancel(cancel: CancelToken): void {
    this.#unlisten = cancel.listen(() =>
      this.#rejectWith(new ClusterError('cancelled', 'the caller cancelled the call')),
    );
  }

  get #remainingMs(): number {
    return this.#hasWaited ? this.deadlineAt - this.#context.clock.now() : this.#timeoutMs;
  }

  /**
   * True during the first `announcementWaitMs` of the call. Another node may have just started with the role or the
   * method, and its announcement may not have arrived here yet. So the call waits instead of failing with `not-found`.
   */
  get #mayAnnouncementBePending(): boolean {
    return this.deadlineAt - this.#context.clock.now() >= this.#timeoutMs - announcementWaitMs;
  }

  /** The end of the timeout message if an owner did not have the method and another node has it; otherwise empty. */
  #describeMissingMethod(): string {
    if (this.#missingMethod === undefined) return '';
    const { owner, method } = this.#missingMethod;
    const node = this.#context.findNodeWith(this.request.role, method);
    return node === undefined ? '' : `: node ${node} has ${method}, but the owner ${owner} runs another version`;
  }

  /**
   * True if the error says that the owner does not have the method, and a later owner may have it. An ordered call is
   * then parked.
   */
  #shouldWaitForMethod(error: ClusterError): boolean {
    const method = findMissingMethod(error);
    if (method === undefined) return false;
    if (!this.#mayAnnouncementBePending && this.#context.findNodeWith(this.request.role, method) === undefined) {
      return false;
    }
    this.#missingMethod = { owner: this.#sentTo, error, method };
    if (this.request.ordered === true && !this.queue.isParked) this.#park();
    return true;
  }

  /** False if the call could overtake an earlier one, or if the owner would have to store too many responses. */
  #maySendTo({ owner, route }: { readonly owner: string; readonly route: unknown }): boolean {
    const { queue } = this;
    if (queue.hasWaiting) return false;
    // Near the deadline, do not retry the owner that lacked the method. If its refusal arrived after the deadline, the
    // timeout error could not tell the caller that the call never ran.
    if (owner === this.#missingMethod?.owner && this.#remainingMs < announcementWaitMs) return false;
    // Join the calls in flight only on the same route, because a call on another route could arrive first. The owner
    // stores the response of each repeatable call, so only `repeatableMax` of those may be in flight.
    return queue.sent === 0 || (queue.route === route && (this.repeatNumber === 0 || queue.sent < repeatableMax));
  }

  #send(link: Link, owner: string): void {
    const { request, queue, repeatNumber } = this;
    const metadata = writeCallHead({
      role: request.role,
      key: request.key,
      remainingMs: this.#remainingMs,
      number: repeatNumber,
      oldestOpen: repeatNumber === 0 ? 0 : this.#context.oldestOpen,
      series: queue.series,
      follows: queue.sent > 1,
      relay: owner === link.peer.name ? undefined : { owner, caller: this.#context.self },
    });
    const tooLarge = findSizeError(link, metadata.length + request.body.length, false);
    if (tooLarge !== undefined) {
      this.#rejectWith(tooLarge);
      return;
    }
    this.#mayHaveRun = true;
    const stream = link.open(
      { kind: 'placement', interaction: 'response', credit: 1, metadata, data: request.body },
      this,
    );
    // A string is the reason why the link cannot take the stream now.
    if (typeof stream === 'string') this.#returnToQueue();
    else this.#stream = stream;
  }

  #returnToQueue(): void {
    if (this.#sentTo !== undefined) this.queue.sent -= 1;
    this.#sentTo = undefined;
    this.#stream = undefined;
    this.#mayHaveRun = false;
    this.#hasWaited = true;
    if (this.#context.wait(this)) {
      this.queue.hold(this);
      return;
    }
    const message = `too many calls wait for owners of role ${this.request.role}`;
    this.#rejectWith(new ClusterError('overloaded', message, { ran: this.#hadLostAttempt }));
  }

  /**
   * Parks the call in a separate queue. The wait for its method can last as long as a deploy, so later calls go first.
   */
  #park(): void {
    if (this.#sentTo !== undefined) this.queue.sent -= 1;
    this.#sentTo = undefined;
    if (this.queue.hasWaiting) this.#resumeQueue();
    this.queue = this.#context.park(this);
  }

  #resumeQueue(): void {
    const { queue } = this;
    if (queue.sent === 0) this.#context.clock.afterTurn(() => queue.resume());
  }

  #rejectWith(error: ClusterError): void {
    if (!this.#markEnded()) return;
    this.#stream?.cancel();
    this.#reject(error);
  }

  /** Marks the call as over and releases its resources. Returns false if it was already over. */
  #markEnded(): boolean {
    if (this.isOver) return false;
    this.isOver = true;
    this.#unlisten?.();
    this.#context.ended(this);
    if (this.#sentTo === undefined) return true;
    this.queue.sent -= 1;
    if (this.queue.hasWaiting) this.#resumeQueue();
    return true;
  }
}

const timeoutMsDefault = 10_000;
/**
 * Before this many redirects, a redirected call is resent at the end of the turn. From then on, it first pauses for one
 * millisecond per redirect. From four times as many on, it waits until `KeyCaller` retries all waiting calls, which
 * happens periodically and when the owners change.
 */
const redirectsBeforeBackoff = 3;
/** How long a call waits for another node to announce that it has the role or the method. */
const announcementWaitMs = 1000;
/** Max repeatable calls to one key that are in flight together. */
const repeatableMax = 256;

/** The resolver functions of the most recently created promise. Capturing them here saves a closure for each call. */
const captured: { resolve: (response: Uint8Array) => void; reject: (error: ClusterError) => void } = {
  resolve: ignore,
  reject: ignore,
};

function capture(resolve: typeof captured.resolve, reject: typeof captured.reject): void {
  captured.resolve = resolve;
  captured.reject = reject;
}

function ignore(): void {
  // A placeholder, which is replaced when the call begins.
}
