import { type CancelTimer, type Clock, toMonotonicMs } from '../../base/clock.ts';

/** The state machine that a `MembershipLoop` drives. */
export interface MembershipLoopUser {
  /** Time of the next `tick`. Infinity for none. */
  readonly nextAt: number;
  tick(): void;
  /**
   * Called after the event loop was blocked for this time, once the datagrams that arrived meanwhile have been
   * delivered.
   */
  stalled(stallMs: number): void;
  /** Called when timers run on time again after a stall. */
  onTime(): void;
}

/** Thresholds for detecting stalls. */
export interface MembershipLoopTimes {
  /** Delay of a timer above which the event loop counts as blocked. */
  readonly stallMs: number;
  /** Longest time without a timer. A stall is only noticed if a timer was due in it. */
  readonly wakeMaxMs: number;
}

/**
 * Ticks the gossip state machine when it is due, and detects stalls of the event loop, so that this node's own pause is
 * not blamed on other members. After a stall, Node.js may run an expired timer before it delivers datagrams that
 * arrived earlier, and it delivers at most 32 per turn of the event loop. So the loop waits until a turn brings no new
 * datagram, and only then lets the state machine judge silent members.
 */
export class MembershipLoop {
  readonly #clock: Clock;
  readonly #times: MembershipLoopTimes;
  readonly #machine: MembershipLoopUser;
  #cancel: CancelTimer | undefined;
  /** When the timer is due. Infinity while none is set. */
  #dueAt = Number.POSITIVE_INFINITY;
  /** True while the loop waits for the datagrams that queued up during a stall. No timer is set meanwhile. */
  #isDraining = false;
  #receivedCount = 0;
  #wasStalled = false;
  #running = false;

  constructor(clock: Clock, times: MembershipLoopTimes, user: MembershipLoopUser) {
    this.#clock = clock;
    this.#times = times;
    this.#machine = user;
  }

  start(): void {
    this.#running = true;
    this.arm();
  }

  stop(): void {
    this.#running = false;
    this.#disarm();
  }

  /** Records that a datagram arrived. */
  recordDatagram(): void {
    this.#receivedCount += 1;
  }

  /**
   * Sets a timer for the next tick. A timer that is due earlier stays: waking up once too often is cheaper than a new
   * timer.
   */
  arm(): void {
    if (!this.#running || this.#isDraining) return;
    const now = this.#clock.now();
    const nextAt = Math.min(Math.max(this.#machine.nextAt, now), now + this.#times.wakeMaxMs);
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
      this.#isDraining = true;
      this.#drain(lateMs, this.#receivedCount, drainTurnsMax);
      return;
    }
    if (this.#wasStalled) this.#machine.onTime();
    this.#wasStalled = false;
    this.#machine.tick();
    this.arm();
  }

  /** Waits turn by turn until no more datagrams arrive, then reports the stall and ticks. */
  #drain(lateMs: number, receivedBefore: number, turnsLeft: number): void {
    this.#clock.afterTurn(() => {
      if (!this.#running) return;
      // Always wait a second turn, since the first may end before the socket has been read. After that, continue only
      // while datagrams keep arriving.
      if (turnsLeft === drainTurnsMax || (this.#receivedCount !== receivedBefore && turnsLeft > 0)) {
        this.#drain(lateMs, this.#receivedCount, turnsLeft - 1);
        return;
      }
      this.#isDraining = false;
      this.#wasStalled = true;
      this.#machine.stalled(lateMs);
      this.#machine.tick();
      this.arm();
    });
  }
}

/**
 * Maximum turns to wait for queued datagrams. At 32 per turn, this empties the largest socket buffer that operating
 * systems provide.
 */
const drainTurnsMax = 128;
