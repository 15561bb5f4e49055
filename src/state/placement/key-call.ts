import type { CancelToken } from '../../base/cancel.js';
import { after, type Clock, type MonotonicMs } from '../../base/clock.js';
import { ClusterError } from '../../base/errors.js';
import type { NodeId } from '../../base/ids.js';
import type { Unlisten } from '../../base/listeners.js';
import type { PayloadView } from '../../base/payload-view.js';
import type { WheelEntry } from '../../base/time/timer-wheel.js';
import type { Link, Stream, StreamFault, StreamSink } from '../../cluster/link/api.js';
import type { KeyCall as KeyCallRequest } from './api.js';
import { findMissingMethod } from './api/missing-method.js';
import type { ArrivedCall, CallId } from './arrived-call.js';
import { faultToError, findSizeFault, isRefusal } from './call-faults.js';
import type { CallQueue, QueuedCall } from './call-queue.js';
import { callId, readOwner, writeCallHead, takeData } from './call-wire.js';

/** Where a call goes: to this node, over a link, or nowhere for now. `no-role`: no node has the role. */
export type CallTarget =
  | { readonly kind: 'here'; readonly owner: string; readonly route: { serve(call: ArrivedCall): void } }
  | { readonly kind: 'link'; readonly owner: string; readonly route: Link }
  | { readonly kind: 'wait' }
  | { readonly kind: 'no-role' };

/** What a call needs of its node. */
export interface KeyCallOwner {
  readonly self: NodeId;
  readonly clock: Clock;
  readonly isStopped: boolean;
  /** See `CallHead.oldestOpen`. */
  readonly oldestOpen: number;
  /** A number that is higher each time. */
  nextSequence(): number;
  /** Finds the owner. `hint` is the node that another one named. */
  findTarget(queue: CallQueue, hint: string | undefined): CallTarget;
  /** A node whose version of the role has this method. */
  findNodeWith(role: string, method: string): string | undefined;
  /** Resumes the queue of the call when the owner may be known. Returns false if too many calls are open. */
  wait(call: KeyCall): boolean;
  /** Takes the call out of its queue, and returns the queue of those calls to its key that wait for another version of the role. */
  putAside(call: KeyCall): CallQueue;
  /** The call has ended. */
  ended(call: KeyCall): void;
}

/** One call to the owner of a key, wherever that is. It is the receiver of its answer and its own deadline. */
export class KeyCall implements ArrivedCall, QueuedCall, StreamSink, WheelEntry {
  readonly request: KeyCallRequest;
  readonly deadlineAt: MonotonicMs;
  /** See `CallHead.number`. */
  readonly number: number;
  readonly sequence: number;
  /** A call that is not ordered has a queue of its own. */
  queue: CallQueue;
  isOver = false;
  wheelNext: WheelEntry | undefined = undefined;
  wheelPrevious: WheelEntry | undefined = undefined;
  wheelSlot = -1;
  wheelTick = 0;
  readonly #owner: KeyCallOwner;
  readonly #timeoutMs: number;
  #resolve: (answer: Uint8Array) => void = ignore;
  #reject: (error: ClusterError) => void = ignore;
  #unlisten: Unlisten | undefined;
  #stream: Stream | undefined;
  /** The node that has the call now. */
  #at: string | undefined;
  /** Set while the call is on its way or runs. */
  #mayRun = false;
  /** Set when an earlier attempt may have run. */
  #wasLost = false;
  #hasWaited = false;
  /** How often the call was sent to a node that does not own the key. */
  #moves = 0;
  /** Set when an owner lacked the method. */
  #missing: { readonly owner: string | undefined; readonly error: ClusterError; readonly method: string } | undefined =
    undefined;

  constructor(owner: KeyCallOwner, request: KeyCallRequest, number: number, queue: CallQueue) {
    this.#owner = owner;
    this.request = request;
    this.number = number;
    this.queue = queue;
    this.sequence = owner.nextSequence();
    this.#timeoutMs = request.timeoutMs ?? timeoutMsDefault;
    this.deadlineAt = after(owner.clock.now(), this.#timeoutMs);
  }

  get key(): string {
    return this.request.key;
  }

  get body(): Uint8Array {
    return this.request.body;
  }

  get from(): string {
    return this.#owner.self.name;
  }

  get id(): CallId | undefined {
    return callId(this.#owner.self, this.number, this.#owner.oldestOpen);
  }

  begin(): Promise<Uint8Array> {
    const promise = new Promise<Uint8Array>(capture);
    this.#resolve = captured.resolve;
    this.#reject = captured.reject;
    if (this.request.cancel !== undefined) this.#listen(this.request.cancel);
    if (!this.isOver) this.attempt(undefined);
    return promise;
  }

  /** Sends the call to the owner, as far as this node knows it. */
  attempt(hint: string | undefined): void {
    const { request, queue } = this;
    const target = this.#owner.findTarget(queue, hint);
    if (target.kind === 'no-role' && !this.#wasLost && !this.#isYoung) {
      this.#end(new ClusterError('not-found', `no node has the role ${request.role}`, { ran: false }));
      return;
    }
    if (target.kind === 'wait' || target.kind === 'no-role' || !this.#mayTake(target)) {
      this.#wait();
      return;
    }
    if (queue.sent === 0 && request.ordered === true) queue.series = this.#owner.nextSequence();
    queue.route = target.route;
    queue.sent += 1;
    this.#at = target.owner;
    if (target.kind === 'here') target.route.serve(this);
    else this.#send(target.route, target.owner);
  }

  onDeadline(): void {
    if (this.#owner.isStopped) {
      const ran = this.#mayRun || this.#wasLost ? {} : { ran: false };
      this.#end(new ClusterError('stopped', `node ${this.from} was stopped`, ran));
      return;
    }
    const why = this.#explainMissing();
    if (this.#missing !== undefined && why === '' && !this.#mayRun && !this.#wasLost) {
      this.#end(this.#missing.error);
      return;
    }
    const what = `${this.key} of ${this.request.role}`;
    const time = `within ${this.#timeoutMs} ms`;
    this.#end(
      this.#mayRun || this.#wasLost
        ? new ClusterError('deadline-exceeded', `${this.#at ?? 'the owner'} did not answer for ${what} ${time}${why}`)
        : new ClusterError('unavailable', `${what} had no owner ${why === '' ? '' : 'with the method '}${time}${why}`, {
            ran: false,
          }),
    );
  }

  entered(): void {
    this.#mayRun = true;
  }

  answer(answer: Uint8Array): void {
    if (this.#close()) this.#resolve(answer);
  }

  moved(owner: string | undefined): void {
    if (this.isOver) return;
    this.#moves += 1;
    this.queue.hint = owner;
    this.#wait();
    const { clock } = this.#owner;
    if (this.#moves < movesMax) this.#resumeQueue();
    else if (this.#moves < 4 * movesMax) clock.setTimer(after(clock.now(), this.#moves), () => this.queue.resume());
  }

  fail(error: ClusterError, ran: boolean): void {
    if (this.isOver) return;
    this.#stream = undefined;
    const isRepeated = error.code === 'link-lost' && this.number > 0;
    this.#wasLost ||= isRepeated;
    if (isRepeated || isRefusal(error, ran) || this.#expectsMethod(error)) this.#wait();
    else this.#end(error);
  }

  onNext(payload: PayloadView): void {
    if (payload.metadataLength > 0) this.moved(readOwner(payload));
    else this.answer(takeData(payload));
  }

  onComplete(): void {
    // An answer ends the stream too.
  }

  onFail(fault: StreamFault): void {
    const error = faultToError(fault, this.#at ?? '');
    this.fail(error, error.ran !== false);
  }

  onCredit(): void {
    // The request is all that is sent.
  }

  onCancel(): void {
    // As above.
  }

  #listen(cancel: CancelToken): void {
    this.#unlisten = cancel.listen(() => this.#end(new ClusterError('cancelled', 'the caller cancelled the call')));
  }

  get #remainingMs(): number {
    return this.#hasWaited ? this.deadlineAt - this.#owner.clock.now() : this.#timeoutMs;
  }

  /** The update about a node that has just joined the role may still be on its way. */
  get #isYoung(): boolean {
    return this.deadlineAt - this.#owner.clock.now() >= this.#timeoutMs - updateWaitMs;
  }

  /** Empty unless an owner lacked the method, and another node has it. */
  #explainMissing(): string {
    if (this.#missing === undefined) return '';
    const { owner, method } = this.#missing;
    const node = this.#owner.findNodeWith(this.request.role, method);
    return node === undefined ? '' : `: node ${node} has ${method}, but the owner ${owner} runs another version`;
  }

  /** True if the owner lacks the method, and a later owner may have it. The call has stepped aside then. */
  #expectsMethod(error: ClusterError): boolean {
    const method = findMissingMethod(error);
    if (method === undefined) return false;
    if (!this.#isYoung && this.#owner.findNodeWith(this.request.role, method) === undefined) return false;
    this.#missing = { owner: this.#at, error, method };
    if (this.request.ordered === true && !this.queue.isAside) this.#stepAside();
    return true;
  }

  /** False if the call could overtake an earlier one, or if the owner would have to keep too many answers. */
  #mayTake({ owner, route }: { readonly owner: string; readonly route: unknown }): boolean {
    const { queue } = this;
    if (queue.hasWaiting) return false;
    // If the refusal came after the deadline, the caller could not know that the call has not run.
    if (owner === this.#missing?.owner && this.#remainingMs < updateWaitMs) return false;
    return queue.sent === 0 || (queue.route === route && (this.number === 0 || queue.sent < repeatableMax));
  }

  #send(link: Link, owner: string): void {
    const { request, queue, number } = this;
    const metadata = writeCallHead({
      role: request.role,
      key: request.key,
      remainingMs: this.#remainingMs,
      number,
      oldestOpen: number === 0 ? 0 : this.#owner.oldestOpen,
      series: queue.series,
      follows: queue.sent > 1,
      relay: owner === link.peer.name ? undefined : { owner, caller: this.#owner.self },
    });
    const tooLarge = findSizeFault(link, metadata.length + request.body.length, false);
    if (tooLarge !== undefined) {
      this.#end(tooLarge);
      return;
    }
    this.#mayRun = true;
    const stream = link.open(
      { kind: 'placement', interaction: 'response', credit: 1, metadata, data: request.body },
      this,
    );
    if (typeof stream === 'string') this.#wait();
    else this.#stream = stream;
  }

  #wait(): void {
    if (this.#at !== undefined) this.queue.sent -= 1;
    this.#at = undefined;
    this.#stream = undefined;
    this.#mayRun = false;
    this.#hasWaited = true;
    if (this.#owner.wait(this)) {
      this.queue.hold(this);
      return;
    }
    const text = `too many calls wait for owners of role ${this.request.role}`;
    this.#end(new ClusterError('overloaded', text, { ran: this.#wasLost }));
  }

  /** The wait can last as long as a deploy, so later calls go first. */
  #stepAside(): void {
    if (this.#at !== undefined) this.queue.sent -= 1;
    this.#at = undefined;
    if (this.queue.hasWaiting) this.#resumeQueue();
    this.queue = this.#owner.putAside(this);
  }

  #resumeQueue(): void {
    const { queue } = this;
    if (queue.sent === 0) this.#owner.clock.afterTurn(() => queue.resume());
  }

  #end(error: ClusterError): void {
    if (!this.#close()) return;
    this.#stream?.cancel();
    this.#reject(error);
  }

  /** Returns false if the call had ended before. */
  #close(): boolean {
    if (this.isOver) return false;
    this.isOver = true;
    this.#unlisten?.();
    this.#owner.ended(this);
    if (this.#at === undefined) return true;
    this.queue.sent -= 1;
    if (this.queue.hasWaiting) this.#resumeQueue();
    return true;
  }
}

const timeoutMsDefault = 10_000;
/** After this number of nodes that do not own the key, the call pauses for some milliseconds. Later it waits for newer tables. */
const movesMax = 3;
/** How long a call waits for an update from another node, such as that it has the role or the method. */
const updateWaitMs = 1000;
/** Calls to one key that may be repeated and are on their way together. */
const repeatableMax = 256;

/** The functions of the newest promise. This saves a closure for each call. */
const captured: { resolve: (answer: Uint8Array) => void; reject: (error: ClusterError) => void } = {
  resolve: ignore,
  reject: ignore,
};

function capture(resolve: typeof captured.resolve, reject: typeof captured.reject): void {
  captured.resolve = resolve;
  captured.reject = reject;
}

function ignore(): void {
  // Replaced when the call begins.
}
