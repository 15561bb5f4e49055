import type { MonotonicMs } from '../../../core/clock.js';
import type { ClusterError } from '../../../core/errors.js';
import type { TimerWheel, WheelEntry } from '../../../core/time/timer-wheel.js';
import type { Live, LiveList } from '../../../core/collections/live-list.js';

/** Something that ends when the node stops: a line of calls, or a call with many items. */
export interface ActiveCall extends Live<ActiveCall> {
  /** Number of calls in it. */
  readonly callCount: number;
  abandon(error: ClusterError): void;
}

/** A call with one answer. The `line…` fields belong to its line and start as `undefined`. */
export interface LinedCall {
  /** Infinite when the call has no deadline. */
  readonly deadlineAt: MonotonicMs;
  line: CallLine | undefined;
  lineNext: LinedCall | undefined;
  linePrevious: LinedCall | undefined;
  /** The deadline has passed. The call MUST leave the line or move its deadline. */
  onDeadline(): void;
  abandon(error: ClusterError): void;
}

/**
 * Calls with the same timeout, in the order in which they began, so that the first has the earliest deadline. Only the line is in the timer
 * wheel and in the list of active calls, not each call, which saves 8 % of the time of a small call. A call that moves its deadline
 * keeps its place: the calls behind it began later, and move theirs in the same way.
 */
export class CallLine implements WheelEntry, ActiveCall {
  wheelNext: WheelEntry | undefined;
  wheelPrevious: WheelEntry | undefined;
  wheelSlot = -1;
  wheelTick = 0;
  liveNext: ActiveCall | undefined;
  livePrevious: ActiveCall | undefined;
  isLive = false;
  readonly #deadlines: TimerWheel;
  readonly #active: LiveList<ActiveCall>;
  #first: LinedCall | undefined;
  #last: LinedCall | undefined;
  #size = 0;

  constructor({ deadlines, active }: CallLineDeps) {
    this.#deadlines = deadlines;
    this.#active = active;
  }

  get callCount(): number {
    return this.#size;
  }

  /** Adds a call that is in no line. Its deadline MUST NOT be earlier than that of the last one. */
  add(call: LinedCall): void {
    const last = this.#last;
    call.line = this;
    call.linePrevious = last;
    this.#last = call;
    this.#size += 1;
    if (last !== undefined) {
      last.lineNext = call;
      return;
    }
    this.#first = call;
    this.#active.add(this);
    this.#watch(call);
  }

  /** Removes a call. Does nothing when it is not in this line. */
  delete(call: LinedCall): void {
    if (call.line !== this) return;
    const { lineNext, linePrevious } = call;
    if (linePrevious === undefined) this.#first = lineNext;
    else linePrevious.lineNext = lineNext;
    if (lineNext === undefined) this.#last = linePrevious;
    else lineNext.linePrevious = linePrevious;
    call.line = undefined;
    call.lineNext = undefined;
    call.linePrevious = undefined;
    this.#size -= 1;
    if (this.#size > 0) return;
    this.#active.delete(this);
    this.#deadlines.cancel(this);
  }

  abandon(error: ClusterError): void {
    const calls: LinedCall[] = [];
    for (let call = this.#first; call !== undefined; call = call.lineNext) calls.push(call);
    for (const call of calls) call.abandon(error);
  }

  /** The deadline of the first call at the time when the wheel was set has passed. Usually that call was answered long ago. */
  onDeadline(now: MonotonicMs): void {
    for (let call = this.#first; call !== undefined && call.deadlineAt <= now; call = this.#first) call.onDeadline();
    if (this.#first !== undefined) this.#watch(this.#first);
  }

  #watch({ deadlineAt }: LinedCall): void {
    if (deadlineAt !== Number.POSITIVE_INFINITY) this.#deadlines.set(this, deadlineAt);
  }
}

/** What a line needs. */
export interface CallLineDeps {
  readonly deadlines: TimerWheel;
  readonly active: LiveList<ActiveCall>;
}
