import { after, type CancelTimer, type Clock } from '../../../base/clock.ts';

/**
 * One handler or `for await` loop of a consumer on this node, as `ExclusiveTurns` controls it. An event is _unsettled_
 * until the member has reported its result to the stream's leader.
 */
export interface LocalMember {
  /** True while the member's program has unsettled events. */
  readonly isBusy: boolean;
  /** Starts the member's exclusive turn. The member MUST call `onIdle` when the event is settled. */
  beginTurn(): void;
  /** Lets the member pass events to its program again. */
  resume(): void;
  /** Stops counting the member's unsettled events. Its program has not settled them in time, and may never do so. */
  abandonUnsettled(): void;
}

/**
 * Limit on both the wait for running handlers before a turn and the turn itself. A running handler may be waiting for
 * an event of another consumer on its node, which is paused, so an unlimited wait would deadlock.
 */
const waitMsMax = 30_000;

/**
 * Runs events that are suspected of crashing the process in isolation. When a process crashes, any event that it was
 * handling may be the cause, and only the guilty one should go to the dead-letter stream. The last attempt of such an
 * event therefore gets an exclusive _turn_, in which no other event of any consumer runs on the node. Between two
 * turns, the ordinary events that have waited are started.
 */
export class ExclusiveTurns {
  readonly members: Set<LocalMember> = new Set();
  /** True while a turn is requested or running. Members then pass no other events to their programs. */
  isPaused = false;
  readonly #clock: Clock;
  readonly #waiting = new Set<LocalMember>();
  #running: LocalMember | undefined;
  #cancelTimer: CancelTimer | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Requests a turn for a member that has an event which must run in isolation. */
  request(member: LocalMember): void {
    if (member !== this.#running) this.#waiting.add(member);
    this.#pauseIfTurnRequested();
  }

  /** Reports that the member has settled all its events. */
  onIdle(member: LocalMember): void {
    if (member === this.#running) this.release(member);
    else this.#beginTurnIfIdle();
  }

  /** Ends the member's turn, or withdraws its request for one. */
  release(member: LocalMember): void {
    if (!this.isPaused) return;
    this.#waiting.delete(member);
    // The pause continues if another member has the turn or is waiting for one.
    if (member !== this.#running && (this.#running !== undefined || this.#waiting.size > 0)) {
      return this.#beginTurnIfIdle();
    }
    this.#cancelTimer?.();
    this.#running = undefined;
    this.isPaused = false;
    // Resume the other members first, because `#pauseIfTurnRequested` pauses them again if a member is waiting for a
    // turn.
    for (const one of this.members) if (one !== member && !this.#waiting.has(one)) one.resume();
    this.#pauseIfTurnRequested();
    return member.resume();
  }

  /** Begins the next turn if all members are idle. */
  #beginTurnIfIdle(): void {
    if (!this.isPaused || this.#running !== undefined) return;
    const [next] = this.#waiting;
    if (next === undefined || [...this.members].some(({ isBusy }) => isBusy)) return;
    this.#waiting.delete(next);
    this.#running = next;
    this.#setDeadline(() => this.release(next));
    next.beginTurn();
  }

  #pauseIfTurnRequested(): void {
    if (this.isPaused || this.#waiting.size === 0) return;
    this.isPaused = true;
    this.#setDeadline(() => {
      for (const member of this.members) member.abandonUnsettled();
      this.#beginTurnIfIdle();
    });
    this.#beginTurnIfIdle();
  }

  #setDeadline(onLate: () => void): void {
    this.#cancelTimer?.();
    this.#cancelTimer = this.#clock.setTimer(after(this.#clock.now(), waitMsMax), onLate);
  }
}
