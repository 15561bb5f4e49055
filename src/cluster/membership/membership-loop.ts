import { type CancelTimer, type Clock, toMonotonicMs } from '../../base/clock.js';

/** What the loop runs. */
export interface MembershipLoopUser {
  /** Time of the next `tick`. Infinity for none. */
  readonly nextAt: number;
  tick(): void;
  /** The event loop stood still for this time. What arrived meanwhile has been delivered. */
  stalled(stallMs: number): void;
  /** Timers run on time again. */
  onTime(): void;
}

/** When a loop counts as late. */
export interface MembershipLoopTimes {
  /** Delay of a timer above which the event loop counts as blocked. */
  readonly stallMs: number;
  /** Longest time without a timer. A stall is only noticed if a timer was due in it. */
  readonly wakeMaxMs: number;
}

/**
 * Calls a state machine when its time has come, and notices stalls of the event loop. After a stall, Node may run an
 * expired timer before it delivers packets that arrived earlier, and it delivers at most 32 datagrams per turn. So
 * the loop waits until a turn brings nothing new, and only then lets the state machine decide about silent members.
 */
export class MembershipLoop {
  readonly #clock: Clock;
  readonly #times: MembershipLoopTimes;
  readonly #user: MembershipLoopUser;
  #cancel: CancelTimer | undefined;
  #dueAt = Number.POSITIVE_INFINITY;
  #draining = false;
  #heard = 0;
  #late = false;
  #running = false;

  constructor(clock: Clock, times: MembershipLoopTimes, user: MembershipLoopUser) {
    this.#clock = clock;
    this.#times = times;
    this.#user = user;
  }

  start(): void {
    this.#running = true;
    this.arm();
  }

  stop(): void {
    this.#running = false;
    this.#disarm();
  }

  /** Notes that a datagram arrived. */
  heard(): void {
    this.#heard += 1;
  }

  /**
   * Sets a timer for the next tick. A timer that is due earlier stays: waking up once too often is cheaper than a new
   * timer.
   */
  arm(): void {
    if (!this.#running || this.#draining) return;
    const now = this.#clock.now();
    const nextAt = Math.min(Math.max(this.#user.nextAt, now), now + this.#times.wakeMaxMs);
    if (nextAt >= this.#dueAt) return;
    this.#disarm();
    this.#dueAt = nextAt;
    this.#cancel = this.#clock.setTimer(toMonotonicMs(nextAt), () => this.#fire());
  }

  #disarm(): void {
    this.#cancel?.();
    this.#cancel = undefined;
    this.#dueAt = Number.POSITIVE_INFINITY;
  }

  #fire(): void {
    const lateMs = this.#clock.now() - this.#dueAt;
    this.#dueAt = Number.POSITIVE_INFINITY;
    this.#cancel = undefined;
    if (lateMs > this.#times.stallMs) {
      this.#draining = true;
      this.#drain(lateMs, this.#heard, drainTurnsMax);
      return;
    }
    if (this.#late) this.#user.onTime();
    this.#late = false;
    this.#user.tick();
    this.arm();
  }

  #drain(lateMs: number, heardBefore: number, turnsLeft: number): void {
    this.#clock.afterTurn(() => {
      if (!this.#running) return;
      if (turnsLeft === drainTurnsMax || (this.#heard !== heardBefore && turnsLeft > 0)) {
        this.#drain(lateMs, this.#heard, turnsLeft - 1);
        return;
      }
      this.#draining = false;
      this.#late = true;
      this.#user.stalled(lateMs);
      this.#user.tick();
      this.arm();
    });
  }
}

/** At 32 datagrams per turn, this empties the largest socket buffer that operating systems provide. */
const drainTurnsMax = 128;
