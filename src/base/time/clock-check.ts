import type { Clock } from '../clock.js';

/** Clocks that are closer than this agree, and a smaller step is no jump. */
const toleranceMs = 60_000;
/** By this much the delay of an answer can falsify a vote on a healthy network. */
const voteDelayMs = 1000;
/** A clock that has jumped is believed when it has stayed for this long. The time of another machine counts as long after it was read. */
export const probationMs = 3_600_000;
/** The same while half of all clocks have not followed the jump: nobody knows which half is right, so the operator gets time. */
const disputedProbationMs = 86_400_000;
/** A longer time between two runs of a node counts as a jump. */
const downtimeMsMax = 86_400_000;
/** A clock that is further from a better time does not give the stamps, and the time of a log goes back only by more than this. */
export const lagMsMax = 86_400_000;
/** A jump beyond this is hardly a suspend or a downtime. */
export const farMs: number = 90 * 86_400_000;
/** The start of 2025. A clock before it was never set, so it gives no vote, and setting it is no jump. */
const unsetMs = 1_735_689_600_000;

/** Why a clock is not believed. */
export interface ClockFault {
  /**
   * `outvoted`: most machines have an earlier time, or most a later one. `disputed`: half of them have. `jumped`: it has moved against the monotonic
   * clock. `downtime`: it has moved while the node was off.
   */
  readonly kind: 'outvoted' | 'disputed' | 'jumped' | 'downtime';
  /** How far it is ahead of that other time; negative if it is behind. */
  readonly aheadMs: number;
}

/** What a node keeps for its next start. All but `servedMs` are wall times of the same moment. */
export interface ClockMemory {
  readonly wallMs: number;
  readonly believedMs: number;
  /** The time that is believed next, and for how much of its probation it has stayed. */
  readonly nextMs: number;
  readonly servedMs: number;
}

/** The base of another machine, and when it was heard. */
interface Vote {
  readonly baseMs: number;
  readonly at: number;
  /** The own clock has jumped since. If that was a suspend, the base is wrong. */
  isBeforeJump?: true;
}

/**
 * Compares the wall clock of a node with its monotonic clock, its last run and other machines. It says by how much the clock may be
 * wrong. A *base* is a wall time minus the monotonic time, so it is constant until its clock jumps. See docs/internals/clocks.md.
 */
export class ClockCheck {
  readonly #clock: Pick<Clock, 'now' | 'wallMs'>;
  readonly #isTimeFake: () => boolean;
  readonly #onJump: () => void;
  readonly #votes = new Map<string, Vote>();
  /** The bases of the votes in their order, and when the first of them ends. */
  #bases: readonly number[] = [];
  #votesEndAt = Infinity;
  #ownMs: number;
  #believedMs: number;
  /** A jump whose probation runs. Later jumps ahead wait behind it, so that a machine that often sleeps still gets on. */
  #next: { readonly baseMs: number; readonly since: number } | undefined;
  #hasJumped = false;
  /** The clock has jumped away from a time that another machine had too. */
  #hasLeftShared = false;
  /** The last wall time that a majority has confirmed, or else the end of the last run. A majority that is far before it has gone back. */
  #reachedMs = -Infinity;
  #checkedAt: number;
  /** The base of stamps. It is the own one, unless that is far from a better one. */
  #stampMs: number;
  #leadMs = 0;
  /** For `toleranceMs` from this time of the machine on, the last check holds, which saves one for each event. */
  #plainFromMs = Infinity;

  /** While `isTimeFake`, a test sets the clock, so its jumps are believed at once. `onJump` is called inside the call that notices one. */
  constructor(clock: Pick<Clock, 'now' | 'wallMs'>, isTimeFake: () => boolean, onJump: () => void) {
    this.#clock = clock;
    this.#isTimeFake = isTimeFake;
    this.#onJump = onJump;
    this.#checkedAt = clock.now();
    this.#ownMs = this.#believedMs = this.#stampMs = clock.wallMs() - this.#checkedAt;
  }

  get fault(): ClockFault | undefined {
    this.#check();
    const own = this.#ownMs;
    const [low, high] = [this.#findMedian('low'), this.#findMedian('high')];
    const toFault = (kind: ClockFault['kind'], baseMs: number): ClockFault => ({ kind, aheadMs: own - baseMs });
    if (isLater(own, high)) return toFault('outvoted', high);
    if (isLater(low, own)) return toFault('outvoted', low);
    if (differ(own, this.#believedMs) && this.#hasJumped) return toFault('jumped', this.#believedMs);
    if (differ(own, low) || differ(own, high)) return toFault('disputed', differ(own, low) ? low : high);
    return differ(own, this.#believedMs) ? toFault('downtime', this.#believedMs) : undefined;
  }

  get memory(): ClockMemory {
    const aheadMs = this.aheadMs();
    const now = this.#checkedAt;
    const { baseMs, since } = this.#next ?? { baseMs: this.#ownMs, since: now };
    const wallMs = this.#ownMs + now;
    const believedMs = aheadMs > 0 ? wallMs - aheadMs : Math.max(this.#believedMs, this.#stampMs) + now;
    return { wallMs, believedMs, nextMs: baseMs + now, servedMs: now - since };
  }

  /** How far the clock may be ahead of the true time; never negative. */
  aheadMs(): number {
    this.#check();
    const earliestMs = Math.min(this.#believedMs, this.#findMedian('high'));
    return isLater(this.#ownMs, earliestMs) ? this.#ownMs - earliestMs : 0;
  }

  /** True while the time of `stampMs` may be more than `farMs` ahead of the true time. */
  isFarAhead(): boolean {
    return this.aheadMs() - Math.max(0, this.#ownMs - this.#stampMs) > farMs;
  }

  /** The time to stamp with, while the machine shows `machineMs`. */
  stampMs(machineMs: number): number {
    if (this.#isPlain(machineMs)) return machineMs;
    this.#check();
    return this.#stampMs === this.#ownMs ? machineMs : Math.round(this.#stampMs + this.#checkedAt);
  }

  /** How far the time of `stampMs`, which is `wallMs`, is ahead of a time on which most machines agree; never negative. */
  leadMs(wallMs: number): number {
    if (!this.#isPlain(wallMs)) this.#check();
    return this.#leadMs;
  }

  /** By how much something with the time `sinceMs` may look older than it is, at the time of `stampMs`. */
  doubtMs(sinceMs: number): number {
    const doubtMs = Math.max(0, this.aheadMs() + (this.#stampMs - this.#ownMs));
    // What got its time after the jump ages by the same clock.
    return isLater(sinceMs, this.#stampMs + this.#checkedAt - doubtMs) ? 0 : doubtMs;
  }

  /** Goes on from the `memory` of the last run. */
  restore({ wallMs, believedMs, nextMs, servedMs }: ClockMemory): void {
    const now = this.#clock.now();
    const gapMs = this.#clock.wallMs() - wallMs;
    // The downtime is unknown after a jump, so the old times go on from where they were.
    const shiftMs = (gapMs >= 0 && gapMs <= downtimeMsMax ? gapMs : 0) - now;
    this.#believedMs = believedMs + shiftMs;
    this.#reachedMs = believedMs;
    this.#plainFromMs = Infinity;
    if (!differ(wallMs, believedMs)) return;
    // Downtime counts, or a program that runs for seconds would never get on. But one start alone ends no probation.
    const since = now - servedMs - Math.min(Math.max(gapMs, 0), probationMs / 2);
    this.#next = { baseMs: nextMs + shiftMs, since };
  }

  /** Takes the present wall time of another machine. */
  hear(machine: string, wallMs: number): void {
    this.#check();
    const at = this.#checkedAt;
    if (wallMs < unsetMs) this.#votes.delete(machine);
    else this.#votes.set(machine, { baseMs: wallMs - at, at });
    this.#count();
    this.#plainFromMs = Infinity;
    if (this.#next !== undefined && this.fault?.kind === 'outvoted') this.#next = { baseMs: this.#ownMs, since: at };
  }

  #isPlain(machineMs: number): boolean {
    return machineMs >= this.#plainFromMs && !isLater(machineMs, this.#plainFromMs);
  }

  #check(): void {
    const now = this.#clock.now();
    const ownMs = this.#clock.wallMs() - now;
    const hasJumped = differ(ownMs, this.#ownMs);
    this.#hasJumped ||= hasJumped;
    this.#hasLeftShared ||= hasJumped && this.#isShared();
    this.#ownMs = ownMs;
    this.#checkedAt = now;
    if (now >= this.#votesEndAt) this.#count();
    if (hasJumped) for (const vote of this.#votes.values()) vote.isBeforeJump = true;
    const agreedMs = this.#findAgreed();
    const leadMs = this.#findLeadMs(agreedMs);
    if (agreedMs !== undefined && !differ(ownMs, agreedMs)) {
      this.#reachedMs = ownMs + now;
      // A clock that was ahead has been corrected.
      this.#believedMs = Math.min(this.#believedMs, ownMs);
    }
    this.#believe(now);
    this.#stampMs = this.#chooseStampMs(agreedMs, leadMs);
    const isOwn = this.#stampMs === ownMs;
    this.#leadMs = isOwn ? leadMs : 0;
    this.#plainFromMs = isOwn ? ownMs + now : Infinity;
    if (hasJumped) this.#onJump();
  }

  #isShared(): boolean {
    const own = this.#ownMs;
    return !differ(own, this.#believedMs) && this.#bases.some((baseMs) => !differ(baseMs, own));
  }

  #chooseStampMs(agreedMs: number | undefined, leadMs: number): number {
    const own = this.#ownMs;
    const isBelieved = agreedMs === undefined || !differ(agreedMs, this.#believedMs);
    // The believed time goes on smoothly, while each new vote has another delay. But after a restart it can lack the downtime.
    const isClose = agreedMs === undefined || Math.abs(agreedMs - this.#believedMs) <= voteDelayMs;
    const betterMs = isClose ? this.#believedMs : agreedMs;
    // A stamp that is too early loses data, so setting it back needs other machines, and none that have lost their time in a reboot.
    const isOutvoted = leadMs > lagMsMax && this.#reachedMs - (betterMs + this.#checkedAt) <= lagMsMax;
    const isAhead = isOutvoted || (isBelieved && this.#hasLeftShared && own - betterMs > farMs);
    return (isAhead || betterMs - own > lagMsMax) && !this.#isTimeFake() ? betterMs : own;
  }

  #count(): void {
    for (const [machine, { at }] of this.#votes) if (this.#checkedAt >= at + probationMs) this.#votes.delete(machine);
    const votes = [...this.#votes.values()];
    this.#bases = votes.map(({ baseMs }) => baseMs).toSorted((left, right) => left - right);
    this.#votesEndAt = Math.min(...votes.map(({ at }) => at)) + probationMs;
  }

  /** The median of all clocks, with the own one. An even number of clocks has two. */
  #findMedian(which: 'low' | 'high'): number {
    const index = (this.#bases.length + (which === 'low' ? 0 : 1)) >> 1;
    return Math.min(Math.max(this.#ownMs, this.#bases[index - 1] ?? -Infinity), this.#bases[index] ?? Infinity);
  }

  /** The base that most clocks have, if there is one and this clock is not the only one. */
  #findAgreed(): number | undefined {
    if (this.#bases.length === 0) return undefined;
    const medianMs = this.#findMedian('low');
    let count = differ(this.#ownMs, medianMs) ? 0 : 1;
    for (const baseMs of this.#bases) if (!differ(baseMs, medianMs)) count += 1;
    return 2 * count > this.#bases.length + 1 ? medianMs : undefined;
  }

  /** Only votes from after the last jump of the own clock confirm a lead. */
  #findLeadMs(agreedMs: number | undefined): number {
    if (agreedMs === undefined || !isLater(this.#ownMs, agreedMs)) return 0;
    const votes = [...this.#votes.values()].filter((vote) => !vote.isBeforeJump && !differ(vote.baseMs, agreedMs));
    return 2 * votes.length > this.#votes.size + 1 ? Math.round(this.#ownMs - agreedMs) : 0;
  }

  #believe(now: number): void {
    const own = this.#ownMs;
    const { baseMs = own } = this.#next ?? {};
    // A clock that has gone back, or has returned from behind, has not stayed.
    if (isLater(baseMs, own) || (isLater(own, baseMs) && baseMs < this.#believedMs)) this.#next = undefined;
    const next = this.#next;
    const isBack = own < this.#believedMs;
    const isDisputed = isBack ? isLater(this.#findMedian('high'), own) : isLater(own, this.#findMedian('low'));
    if (next !== undefined && now - next.since >= (isDisputed ? disputedProbationMs : probationMs)) {
      this.#believedMs = next.baseMs;
      this.#next = undefined;
    }
    if (!differ(own, this.#believedMs) || this.#believedMs + now < unsetMs || this.#isTimeFake()) {
      this.#believedMs = own;
      this.#next = undefined;
      this.#hasJumped = this.#hasLeftShared = false;
    } else this.#next ??= { baseMs: own, since: now };
  }
}

function isLater(leftMs: number, rightMs: number): boolean {
  return leftMs - rightMs > toleranceMs;
}

function differ(leftMs: number, rightMs: number): boolean {
  return Math.abs(leftMs - rightMs) > toleranceMs;
}
