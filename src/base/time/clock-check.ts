/**
 * Detects a wrong system clock by comparing it with the monotonic clock and with other machines. A *vote* is the time
 * that another machine reports. A *jump* is a step of the system clock relative to the monotonic clock. *Probation* is
 * the waiting period after a jump, before the new time is trusted.
 */

import type { Clock } from '../clock.js';

/** Clocks that differ by at most this much agree, and a step of at most this size is not a jump. */
const toleranceMs = 60_000;
/** The error that the latency of a response can add to a vote on a healthy network. */
const voteDelayMs = 1000;
/**
 * How long a clock must stay stable after a jump before it is trusted. A vote of another machine expires after the same
 * time.
 */
export const probationMs = 3_600_000;
/**
 * The probation while half of all clocks have not followed the jump. Nobody knows which half is right, so the operator
 * gets time to react.
 */
const disputedProbationMs = 86_400_000;
/** A longer gap between two runs of a node counts as a jump. */
const downtimeMsMax = 86_400_000;
/**
 * If the system clock is further than this from the reference time (the trusted time, or that of the majority), the
 * reference time can replace it for timestamps. The timestamps of a record log also go backwards only for a larger
 * difference.
 */
export const lagMsMax = 86_400_000;
/** A jump larger than this is unlikely to be a suspend or a downtime. */
export const farJumpMs: number = 90 * 86_400_000;
/** The start of 2025. A clock before this date was never set, so it has no vote, and setting it is not a jump. */
const unsetMs = 1_735_689_600_000;

/** Why the local clock is not trusted. */
export interface ClockError {
  /**
   * `outvoted`: a majority of machines is earlier, or a majority is later. `disputed`: half of them are. `jumped`: the
   * clock has moved relative to the monotonic clock. `downtime`: it has moved while the node was off.
   */
  readonly kind: 'outvoted' | 'disputed' | 'jumped' | 'downtime';
  /** How far the clock is ahead of the time it was compared with. Negative if it is behind. */
  readonly aheadMs: number;
}

/**
 * The state that a node saves for its next start. All fields except `servedMs` are wall times of the same moment:
 * `wallMs` by the system clock, and `believedMs` by the time that the node trusts.
 */
export interface SavedClockState {
  readonly wallMs: number;
  readonly believedMs: number;
  /** The time that will be trusted next. `servedMs` is how much of its probation has passed. */
  readonly nextMs: number;
  readonly servedMs: number;
}

/**
 * The time that another machine has reported, as its base: its wall time minus the local monotonic time. `at` is the
 * monotonic time at which it was received.
 */
interface Vote {
  readonly baseMs: number;
  readonly at: number;
  /** The local clock has jumped since this vote. If the jump was a suspend, `baseMs` is wrong. */
  isBeforeJump?: true;
}

/**
 * Estimates how wrong the wall clock of a node may be, so that a bad clock neither corrupts timestamps nor deletes data
 * early. `ClockWatch` feeds it the times of other machines (votes) and the state of the last run. The functions in
 * `cautious-time.ts` query it.
 *
 * Clocks are compared by their *base*: wall time minus local monotonic time, which is constant until that clock jumps.
 * There are three: the system clock's (`#systemBaseMs`), the trusted one (`#trustedBaseMs`), and the median of all machines.
 *
 * Normally the first two are equal. After a jump, the trusted base keeps its old value while the new one is on
 * probation (`#probation`). The new base is trusted after an hour, or after a day if half of the clocks disagree.
 *
 * Deletions use the earliest of the three. Timestamps use the system clock unless it is wrong by more than a day. There
 * is no timer: queries update the state. See docs/internals/clocks.md.
 */
export class ClockCheck {
  readonly #clock: Pick<Clock, 'now' | 'wallMs'>;
  readonly #isTimeFake: () => boolean;
  readonly #onJump: () => void;
  readonly #votes = new Map<string, Vote>();
  /** The bases of all votes, in ascending order. */
  #bases: readonly number[] = [];
  /** Monotonic time at which the oldest vote expires. */
  #voteExpiresAt = Infinity;
  /** Base of the system clock at the last check. */
  #systemBaseMs: number;
  /** The trusted base. After a jump it keeps its old value during the probation. */
  #trustedBaseMs: number;
  /**
   * The jump that is on probation. Later forward jumps queue behind it, so that a machine that often sleeps still
   * catches up.
   */
  #probation: { readonly baseMs: number; readonly since: number } | undefined;
  /** This process has observed a jump that is not trusted yet, as opposed to one while the node was off. */
  #hasJumped = false;
  /** The clock has jumped away from a trusted time that another machine also had. */
  #hasLeftShared = false;
  /**
   * The last wall time that a majority has confirmed, or else the end of the last run. A majority that is far before
   * this time has itself gone backwards.
   */
  #confirmedWallMs = -Infinity;
  /** Monotonic time of the last check. */
  #checkedAt: number;
  /** The base used for timestamps. It is `#systemBaseMs`, unless that is far from the reference time. */
  #stampBaseMs: number;
  /** How far timestamps are ahead of the majority's time. It is 0 while the system clock is overridden. */
  #leadMs = 0;
  /**
   * System time of the last check. That check stays valid for `toleranceMs`, which avoids one check per event.
   * `Infinity` disables this fast path.
   */
  #fastPathFromMs = Infinity;

  /**
   * While `isTimeFake` returns true, a test controls the clock, so its jumps are trusted immediately. `onJump` is
   * called synchronously by the call that detects a jump.
   */
  constructor(clock: Pick<Clock, 'now' | 'wallMs'>, isTimeFake: () => boolean, onJump: () => void) {
    this.#clock = clock;
    this.#isTimeFake = isTimeFake;
    this.#onJump = onJump;
    this.#checkedAt = clock.now();
    this.#systemBaseMs = this.#trustedBaseMs = this.#stampBaseMs = clock.wallMs() - this.#checkedAt;
  }

  /** Why the local clock is not trusted, or `undefined` if it is. */
  get fault(): ClockError | undefined {
    this.#check();
    const own = this.#systemBaseMs;
    const [low, high] = [this.#findMedian('low'), this.#findMedian('high')];
    const toError = (kind: ClockError['kind'], baseMs: number): ClockError => ({ kind, aheadMs: own - baseMs });
    if (isLater(own, high)) return toError('outvoted', high);
    if (isLater(low, own)) return toError('outvoted', low);
    if (differ(own, this.#trustedBaseMs) && this.#hasJumped) return toError('jumped', this.#trustedBaseMs);
    if (differ(own, low) || differ(own, high)) return toError('disputed', differ(own, low) ? low : high);
    return differ(own, this.#trustedBaseMs) ? toError('downtime', this.#trustedBaseMs) : undefined;
  }

  get savedState(): SavedClockState {
    const aheadMs = this.aheadMs();
    const now = this.#checkedAt;
    const { baseMs, since } = this.#probation ?? { baseMs: this.#systemBaseMs, since: now };
    const wallMs = this.#systemBaseMs + now;
    const believedMs = aheadMs > 0 ? wallMs - aheadMs : Math.max(this.#trustedBaseMs, this.#stampBaseMs) + now;
    return { wallMs, believedMs, nextMs: baseMs + now, servedMs: now - since };
  }

  /** How far the clock may be ahead of the true time; never negative. */
  aheadMs(): number {
    this.#check();
    const earliestMs = Math.min(this.#trustedBaseMs, this.#findMedian('high'));
    return isLater(this.#systemBaseMs, earliestMs) ? this.#systemBaseMs - earliestMs : 0;
  }

  /** True while timestamps may be more than `farJumpMs` ahead of the true time. */
  isFarAhead(): boolean {
    return this.aheadMs() - Math.max(0, this.#systemBaseMs - this.#stampBaseMs) > farJumpMs;
  }

  /** Returns the timestamp to use while the system clock shows `machineMs`. */
  stampMs(machineMs: number): number {
    if (this.#isFastPath(machineMs)) return machineMs;
    this.#check();
    return this.#stampBaseMs === this.#systemBaseMs ? machineMs : Math.round(this.#stampBaseMs + this.#checkedAt);
  }

  /**
   * How far the current timestamp, `wallMs`, is ahead of the time on which a majority of machines agrees. Never
   * negative.
   */
  leadMs(wallMs: number): number {
    if (!this.#isFastPath(wallMs)) this.#check();
    return this.#leadMs;
  }

  /**
   * How much older than it really is data with the timestamp `sinceMs` may appear, compared with the current timestamp.
   */
  doubtMs(sinceMs: number): number {
    const uncertaintyMs = Math.max(0, this.aheadMs() + (this.#stampBaseMs - this.#systemBaseMs));
    // Data that was timestamped after the jump ages by the same clock, so its age is correct.
    return isLater(sinceMs, this.#stampBaseMs + this.#checkedAt - uncertaintyMs) ? 0 : uncertaintyMs;
  }

  /** Resumes from the `savedState` of the last run. */
  restore({ wallMs, believedMs, nextMs, servedMs }: SavedClockState): void {
    const now = this.#clock.now();
    const gapMs = this.#clock.wallMs() - wallMs;
    // After a jump the downtime is unknown, so the saved times continue from where they stopped.
    const shiftMs = (gapMs >= 0 && gapMs <= downtimeMsMax ? gapMs : 0) - now;
    this.#trustedBaseMs = believedMs + shiftMs;
    this.#confirmedWallMs = believedMs;
    this.#fastPathFromMs = Infinity;
    if (!differ(wallMs, believedMs)) return;
    // Downtime counts towards the probation, or a program that runs for only seconds would never finish it. The cap
    // keeps a single restart from ending it.
    const since = now - servedMs - Math.min(Math.max(gapMs, 0), probationMs / 2);
    this.#probation = { baseMs: nextMs + shiftMs, since };
  }

  /** Records the current wall time of another machine as its vote. */
  recordVote(machine: string, wallMs: number): void {
    this.#check();
    const at = this.#checkedAt;
    if (wallMs < unsetMs) this.#votes.delete(machine);
    else this.#votes.set(machine, { baseMs: wallMs - at, at });
    this.#refreshVotes();
    this.#fastPathFromMs = Infinity;
    // While a majority contradicts the new time, each vote restarts the probation.
    if (this.#probation !== undefined && this.fault?.kind === 'outvoted') {
      this.#probation = { baseMs: this.#systemBaseMs, since: at };
    }
  }

  #isFastPath(machineMs: number): boolean {
    return machineMs >= this.#fastPathFromMs && !isLater(machineMs, this.#fastPathFromMs);
  }

  /** Reads the system clock, detects a jump, and recomputes the trusted base and the base for timestamps. */
  #check(): void {
    const now = this.#clock.now();
    const ownMs = this.#clock.wallMs() - now;
    const hasJumped = differ(ownMs, this.#systemBaseMs);
    this.#hasJumped ||= hasJumped;
    this.#hasLeftShared ||= hasJumped && this.#isShared();
    this.#systemBaseMs = ownMs;
    this.#checkedAt = now;
    if (now >= this.#voteExpiresAt) this.#refreshVotes();
    if (hasJumped) for (const vote of this.#votes.values()) vote.isBeforeJump = true;
    const agreedMs = this.#findAgreed();
    const leadMs = this.#findLeadMs(agreedMs);
    if (agreedMs !== undefined && !differ(ownMs, agreedMs)) {
      this.#confirmedWallMs = ownMs + now;
      // A clock that was ahead has been corrected.
      this.#trustedBaseMs = Math.min(this.#trustedBaseMs, ownMs);
    }
    this.#updateTrustedBase(now);
    this.#stampBaseMs = this.#chooseStampMs(agreedMs, leadMs);
    const isOwn = this.#stampBaseMs === ownMs;
    this.#leadMs = isOwn ? leadMs : 0;
    this.#fastPathFromMs = isOwn ? ownMs + now : Infinity;
    if (hasJumped) this.#onJump();
  }

  /**
   * Whether the system clock, as of the last check, agreed with both the trusted time and at least one other machine.
   */
  #isShared(): boolean {
    const own = this.#systemBaseMs;
    return !differ(own, this.#trustedBaseMs) && this.#bases.some((baseMs) => !differ(baseMs, own));
  }

  /**
   * Returns the system clock's base, or the reference base if the system clock is provably far ahead of it or more than
   * a day behind.
   */
  #chooseStampMs(agreedMs: number | undefined, leadMs: number): number {
    const own = this.#systemBaseMs;
    const isTrusted = agreedMs === undefined || !differ(agreedMs, this.#trustedBaseMs);
    // Prefer the trusted time: it advances smoothly, while each vote has a different latency. But after a restart it
    // may be missing the downtime.
    const isClose = agreedMs === undefined || Math.abs(agreedMs - this.#trustedBaseMs) <= voteDelayMs;
    const referenceMs = isClose ? this.#trustedBaseMs : agreedMs;
    // A timestamp that is too early loses data. So moving timestamps back needs other machines to agree, and those must
    // not have lost their time in a reboot.
    const isOutvoted = leadMs > lagMsMax && this.#confirmedWallMs - (referenceMs + this.#checkedAt) <= lagMsMax;
    // Even without a majority, a jump of months away from a time that another machine shared counts as an error.
    const isAhead = isOutvoted || (isTrusted && this.#hasLeftShared && own - referenceMs > farJumpMs);
    return (isAhead || referenceMs - own > lagMsMax) && !this.#isTimeFake() ? referenceMs : own;
  }

  #refreshVotes(): void {
    for (const [machine, { at }] of this.#votes) if (this.#checkedAt >= at + probationMs) this.#votes.delete(machine);
    const votes = [...this.#votes.values()];
    this.#bases = votes.map(({ baseMs }) => baseMs).toSorted((left, right) => left - right);
    this.#voteExpiresAt = Math.min(...votes.map(({ at }) => at)) + probationMs;
  }

  /**
   * Returns the median base of all clocks, including the local one. An even number of clocks has a low and a high
   * median.
   */
  #findMedian(which: 'low' | 'high'): number {
    const index = (this.#bases.length + (which === 'low' ? 0 : 1)) >> 1;
    // Clamping the local base between the two neighbouring votes gives the median without inserting it into the list.
    return Math.min(Math.max(this.#systemBaseMs, this.#bases[index - 1] ?? -Infinity), this.#bases[index] ?? Infinity);
  }

  /** Returns the base on which a strict majority of clocks agrees, if there is one and there is at least one vote. */
  #findAgreed(): number | undefined {
    if (this.#bases.length === 0) return undefined;
    const medianMs = this.#findMedian('low');
    let count = differ(this.#systemBaseMs, medianMs) ? 0 : 1;
    for (const baseMs of this.#bases) if (!differ(baseMs, medianMs)) count += 1;
    return 2 * count > this.#bases.length + 1 ? medianMs : undefined;
  }

  /** Returns how far the local clock is ahead of the majority. Only votes received since its last jump count. */
  #findLeadMs(agreedMs: number | undefined): number {
    if (agreedMs === undefined || !isLater(this.#systemBaseMs, agreedMs)) return 0;
    const votes = [...this.#votes.values()].filter((vote) => !vote.isBeforeJump && !differ(vote.baseMs, agreedMs));
    return 2 * votes.length > this.#votes.size + 1 ? Math.round(this.#systemBaseMs - agreedMs) : 0;
  }

  #updateTrustedBase(now: number): void {
    const own = this.#systemBaseMs;
    const { baseMs = own } = this.#probation ?? {};
    // Restart the probation if the clock has gone backwards, or has moved forwards again after a backward jump.
    if (isLater(baseMs, own) || (isLater(own, baseMs) && baseMs < this.#trustedBaseMs)) this.#probation = undefined;
    const next = this.#probation;
    const isBack = own < this.#trustedBaseMs;
    const isDisputed = isBack ? isLater(this.#findMedian('high'), own) : isLater(own, this.#findMedian('low'));
    if (next !== undefined && now - next.since >= (isDisputed ? disputedProbationMs : probationMs)) {
      this.#trustedBaseMs = next.baseMs;
      this.#probation = undefined;
    }
    // Trust the system clock immediately if it agrees with the trusted time, was not set before, or is faked by a test.
    if (!differ(own, this.#trustedBaseMs) || this.#trustedBaseMs + now < unsetMs || this.#isTimeFake()) {
      this.#trustedBaseMs = own;
      this.#probation = undefined;
      this.#hasJumped = this.#hasLeftShared = false;
    } else this.#probation ??= { baseMs: own, since: now };
  }
}

function isLater(leftMs: number, rightMs: number): boolean {
  return leftMs - rightMs > toleranceMs;
}

function differ(leftMs: number, rightMs: number): boolean {
  return Math.abs(leftMs - rightMs) > toleranceMs;
}
