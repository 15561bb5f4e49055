import { after, type CancelTimer, type Clock } from '../../../base/clock.js';

/** A member of a consumer, as the other members on its node see it. */
export interface LocalMember {
  /** True while its program has events that are not settled. */
  readonly isBusy: boolean;
  /** Its turn has come. It MUST call `onIdle` when the event is settled. */
  beginTurn(): void;
  /** It may pass events to its program again. */
  resume(): void;
  /** Its program has not settled its events in time, and may never do that. */
  forgetOpen(): void;
}

/** Longest wait for running handlers before a turn, and longest turn. A handler may wait for another consumer of its node. */
const waitMsMax = 30_000;

/**
 * An event that must be alone may kill the process, or die with it. So it runs while no other event of any consumer runs on the node, and such events
 * take turns. Between two turns, the other events that have waited begin.
 */
export class AloneTurns {
  readonly members: Set<LocalMember> = new Set();
  /** While it is true, members pass no other events to their programs. */
  isHolding = false;
  readonly #clock: Clock;
  readonly #waiting = new Set<LocalMember>();
  #running: LocalMember | undefined;
  #cancelTimer: CancelTimer | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The member has an event that must be alone. */
  ask(member: LocalMember): void {
    if (member !== this.#running) this.#waiting.add(member);
    this.#hold();
  }

  /** The member has settled its events. */
  onIdle(member: LocalMember): void {
    if (member === this.#running) this.release(member);
    else this.#check();
  }

  /** The member needs no turn any more. */
  release(member: LocalMember): void {
    if (!this.isHolding) return;
    this.#waiting.delete(member);
    if (member !== this.#running && (this.#running !== undefined || this.#waiting.size > 0)) return this.#check();
    this.#cancelTimer?.();
    this.#running = undefined;
    this.isHolding = false;
    // In this order, because a member that waits for a turn holds the others again.
    for (const one of this.members) if (one !== member && !this.#waiting.has(one)) one.resume();
    this.#hold();
    return member.resume();
  }

  /** Begins the next turn if all members are idle. */
  #check(): void {
    if (!this.isHolding || this.#running !== undefined) return;
    const [next] = this.#waiting;
    if (next === undefined || [...this.members].some(({ isBusy }) => isBusy)) return;
    this.#waiting.delete(next);
    this.#running = next;
    this.#limit(() => this.release(next));
    next.beginTurn();
  }

  #hold(): void {
    if (this.isHolding || this.#waiting.size === 0) return;
    this.isHolding = true;
    this.#limit(() => {
      for (const member of this.members) member.forgetOpen();
      this.#check();
    });
    this.#check();
  }

  #limit(onLate: () => void): void {
    this.#cancelTimer?.();
    this.#cancelTimer = this.#clock.setTimer(after(this.#clock.now(), waitMsMax), onLate);
  }
}
