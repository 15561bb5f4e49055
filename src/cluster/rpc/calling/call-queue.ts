import type { MonotonicMs } from '../../../base/clock.ts';
import type { ClusterError } from '../../../base/errors.ts';
import type { TimerWheel, WheelEntry } from '../../../base/time/timer-wheel.ts';
import type { Live, LiveList } from '../../../base/collections/live-list.ts';

/**
 * Outgoing work that is abandoned when the node stops: a `CallQueue`, or one streaming call. `Live` adds the pointers
 * of the linked list (`LiveList`) in which the node keeps all such work.
 */
export interface ActiveCall extends Live<ActiveCall> {
  /** Number of calls that this entry stands for. */
  readonly callCount: number;
  abandon(error: ClusterError): void;
}

/** A request-response call. The `queue…` fields belong to its queue and start as `undefined`. */
export interface QueuedCall {
  /** Infinite when the call has no deadline. */
  readonly deadlineAt: MonotonicMs;
  queue: CallQueue | undefined;
  queueNext: QueuedCall | undefined;
  queuePrevious: QueuedCall | undefined;
  /** Called when the deadline has passed. The call MUST leave the queue or move its deadline. */
  onDeadline(): void;
  abandon(error: ClusterError): void;
}

/**
 * Enforces the deadlines of outgoing RPC calls. It is a linked list of calls with the same timeout, in the order in
 * which they began, so that the first has the earliest deadline. Only the queue, not each call, is in the timer wheel
 * and the list of active calls, which makes small calls cheaper.
 *
 * A call may extend its deadline in `onDeadline`, if it began with a stale cached time. It keeps its position, because
 * the calls behind it began later, and extend theirs in the same way.
 */
export class CallQueue implements WheelEntry, ActiveCall {
  /** The `wheel…` fields are managed by `TimerWheel`, and the `live…` fields and `isLive` by `LiveList`. */
  wheelNext: WheelEntry | undefined;
  wheelPrevious: WheelEntry | undefined;
  wheelSlot = -1;
  wheelTick = 0;
  liveNext: ActiveCall | undefined;
  livePrevious: ActiveCall | undefined;
  isLive = false;
  readonly #deadlines: TimerWheel;
  readonly #active: LiveList<ActiveCall>;
  #first: QueuedCall | undefined;
  #last: QueuedCall | undefined;
  #size = 0;

  constructor({ deadlines, active }: CallQueueDeps) {
    this.#deadlines = deadlines;
    this.#active = active;
  }

  get callCount(): number {
    return this.#size;
  }

  /** Adds a call that is in no queue. Its deadline MUST NOT be earlier than that of the last one. */
  add(call: QueuedCall): void {
    const last = this.#last;
    call.queue = this;
    call.queuePrevious = last;
    this.#last = call;
    this.#size += 1;
    if (last !== undefined) {
      last.queueNext = call;
      return;
    }
    this.#first = call;
    this.#active.add(this);
    this.#setTimerFor(call);
  }

  /** Removes a call. Does nothing when it is not in this queue. */
  delete(call: QueuedCall): void {
    if (call.queue !== this) return;
    const { queueNext, queuePrevious } = call;
    if (queuePrevious === undefined) this.#first = queueNext;
    else queuePrevious.queueNext = queueNext;
    if (queueNext === undefined) this.#last = queuePrevious;
    else queueNext.queuePrevious = queuePrevious;
    call.queue = undefined;
    call.queueNext = undefined;
    call.queuePrevious = undefined;
    this.#size -= 1;
    if (this.#size > 0) return;
    this.#active.delete(this);
    this.#deadlines.cancel(this);
  }

  abandon(error: ClusterError): void {
    const calls: QueuedCall[] = [];
    for (let call = this.#first; call !== undefined; call = call.queueNext) calls.push(call);
    for (const call of calls) call.abandon(error);
  }

  /**
   * Expires the calls that are due, and sets the timer for the next. The timer is not updated when a call completes, so
   * usually none is due.
   */
  onDeadline(now: MonotonicMs): void {
    for (let call = this.#first; call !== undefined && call.deadlineAt <= now; call = this.#first) call.onDeadline();
    if (this.#first !== undefined) this.#setTimerFor(this.#first);
  }

  #setTimerFor({ deadlineAt }: QueuedCall): void {
    if (deadlineAt !== Number.POSITIVE_INFINITY) this.#deadlines.set(this, deadlineAt);
  }
}

export interface CallQueueDeps {
  readonly deadlines: TimerWheel;
  readonly active: LiveList<ActiveCall>;
}
