/**
 * Detects a wrong system clock by comparing it with the monotonic clock and with other machines. A *vote* is the time
 * that another machine reports. A *jump* is a step of the system clock relative to the monotonic clock. *Probation* is
 * the waiting period after a jump, before the new time is trusted.
 */

import type { Clock } from '../clock.ts';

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
 * reference time can replace it for timestamps. The logs that store records use the same limit: their timestamps follow
 * a clock backwards only if it has gone back by more than this.
 */
export const timestampSkewMsMax = 86_400_000;
/** A jump larger than this is unlikely to be a suspend or a downtime. */
export const farJumpMs: number = 90 * 86_400_000;
/** The start of 2025. A clock before this date was never set, so it has no vote, and setting it is not a jump. */
const earliestValidTimeMs = 1_735_689_600_000;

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

/** The state that a node saves for its next start. The three times describe the moment of saving. */
export interface SavedClockState {
  /** The time by the system clock. */
  readonly wallMs: number;
  /** The time that the node trusts. */
  readonly believedMs: number;
  /** The time that is on probation, or the system clock's if there is no probation. */
  readonly nextMs: number;
  /** How much of the probation has passed. */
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
 * There are three: the system clock's (`#systemBaseMs`), the trusted one (`#trustedBaseMs`), and the median of all
 * machines.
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
  #voteBases: readonly number[] = [];
  /** Monotonic time at which the oldest vote expires. */
  #voteExpiresAt = Infinity;
  /** Base of the system clock at the last check. */
  #systemBaseMs: number;
  /** The trusted base. After a jump it keeps its old value during the probation. */
  #trustedBaseMs: number;
  /**
   * The base that is on probation, and since when. If the clock jumps forward again meanwhile, this probation runs to
   * its end, and that of the newer base begins afterwards. Restarting it at each jump would keep a machine that is
   * often suspended from ever trusting a new time.
   */
  #probation: { readonly baseMs: number; readonly since: number } | undefined;
  /** This process has observed a jump that is not trusted yet, as opposed to one while the node was off. */
  #hasUntrustedJump = false;
  /** The clock has jumped away from a trusted time that another machine also had. */
  #hasJumpedFromSharedTime = false;
  /**
   * The last wall time that a majority has confirmed, or else the end of the last run. A majority that is far before
   * this time has itself gone backwards.
   */
  #confirmedWallMs = -Infinity;
  /** Monotonic time of the last check. */
  #checkedAt: number;
  /** The base used for timestamps. It is `#systemBaseMs`, unless that is far from the reference time. */
  #timestampBaseMs: number;
  /** How far timestamps are ahead of the majority's time. It is 0 while they do not come from the system clock. */
  #aheadOfMajorityMs = 0;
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
    this.#systemBaseMs = this.#trustedBaseMs = this.#timestampBaseMs = clock.wallMs() - this.#checkedAt;
  }

  /** Why the local clock is not trusted, or `undefined` if it is. */
  get fault(): ClockError | undefined {
    this.#update();
    const systemBaseMs = this.#systemBaseMs;
    const [low, high] = [this.#findMedian('low'), this.#findMedian('high')];
    const toError = (kind: ClockError['kind'], baseMs: number): ClockError => ({
      kind,
      aheadMs: systemBaseMs - baseMs,
    });
    if (isLater(systemBaseMs, high)) return toError('outvoted', high);
    if (isLater(low, systemBaseMs)) return toError('outvoted', low);
    if (differ(systemBaseMs, this.#trustedBaseMs) && this.#hasUntrustedJump) {
      return toError('jumped', this.#trustedBaseMs);
    }
    if (differ(systemBaseMs, low) || differ(systemBaseMs, high)) {
      return toError('disputed', differ(systemBaseMs, low) ? low : high);
    }
    return differ(systemBaseMs, this.#trustedBaseMs) ? toError('downtime', this.#trustedBaseMs) : undefined;
  }

  get savedState(): SavedClockState {
    const aheadMs = this.aheadMs();
    const now = this.#checkedAt;
    const { baseMs, since } = this.#probation ?? { baseMs: this.#systemBaseMs, since: now };
    const wallMs = this.#systemBaseMs + now;
    const believedMs = aheadMs > 0 ? wallMs - aheadMs : Math.max(this.#trustedBaseMs, this.#timestampBaseMs) + now;
    return { wallMs, believedMs, nextMs: baseMs + now, servedMs: now - since };
  }

  /** How far the clock may be ahead of the true time; never negative. */
  aheadMs(): number {
    this.#update();
    const earliestBaseMs = Math.min(this.#trustedBaseMs, this.#findMedian('high'));
    return isLater(this.#systemBaseMs, earliestBaseMs) ? this.#systemBaseMs - earliestBaseMs : 0;
  }

  /** True while timestamps may be more than `farJumpMs` ahead of the true time. */
  isFarAhead(): boolean {
    return this.aheadMs() - Math.max(0, this.#systemBaseMs - this.#timestampBaseMs) > farJumpMs;
  }

  /** Returns the timestamp to use while the system clock shows `machineMs`. */
  toTimestampMs(machineMs: number): number {
    if (this.#isFastPath(machineMs)) return machineMs;
    this.#update();
    return this.#timestampBaseMs === this.#systemBaseMs
      ? machineMs
      : Math.round(this.#timestampBaseMs + this.#checkedAt);
  }

  /**
   * How far the current timestamp, `wallMs`, is ahead of the time on which a majority of machines agrees. Never
   * negative.
   */
  aheadOfMajorityMs(wallMs: number): number {
    if (!this.#isFastPath(wallMs)) this.#update();
    return this.#aheadOfMajorityMs;
  }

  /**
   * How much older than it really is data with the timestamp `sinceMs` may appear, compared with the current timestamp.
   */
  ageUncertaintyMs(sinceMs: number): number {
    const uncertaintyMs = Math.max(0, this.aheadMs() + (this.#timestampBaseMs - this.#systemBaseMs));
    // Data that was timestamped after the jump ages by the same clock, so its age is correct.
    return isLater(sinceMs, this.#timestampBaseMs + this.#checkedAt - uncertaintyMs) ? 0 : uncertaintyMs;
  }

  /** Resumes from the `savedState` of the last run. */
  restore({ wallMs, believedMs, nextMs, servedMs }: SavedClockState): void {
    const now = this.#clock.now();
    const gapMs = this.#clock.wallMs() - wallMs;
    // Convert the saved wall times to bases. A plausible gap is the downtime, so the saved times advance by it. A
    // negative or very long gap counts as a jump: the downtime is then unknown, and they continue from where they
    // stopped.
    const shiftMs = (gapMs >= 0 && gapMs <= downtimeMsMax ? gapMs : 0) - now;
    this.#trustedBaseMs = believedMs + shiftMs;
    this.#confirmedWallMs = believedMs;
    this.#fastPathFromMs = Infinity;
    if (!differ(wallMs, believedMs)) return;
    // The last run ended during a probation, so resume it. Downtime counts towards it, because otherwise a program that
    // runs for only seconds at a time would never finish it. Each downtime counts for at most half, so that a single
    // restart cannot pass the whole probation.
    const since = now - servedMs - Math.min(Math.max(gapMs, 0), probationMs / 2);
    this.#probation = { baseMs: nextMs + shiftMs, since };
  }

  /** Records the current wall time of another machine as its vote. */
  recordVote(machine: string, wallMs: number): void {
    this.#update();
    const at = this.#checkedAt;
    if (wallMs < earliestValidTimeMs) this.#votes.delete(machine);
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
  #update(): void {
    const now = this.#clock.now();
    const systemBaseMs = this.#clock.wallMs() - now;
    const hasJumped = differ(systemBaseMs, this.#systemBaseMs);
    this.#hasUntrustedJump ||= hasJumped;
    this.#hasJumpedFromSharedTime ||= hasJumped && this.#isTrustedAndSharedTime();
    this.#systemBaseMs = systemBaseMs;
    this.#checkedAt = now;
    if (now >= this.#voteExpiresAt) this.#refreshVotes();
    if (hasJumped) for (const vote of this.#votes.values()) vote.isBeforeJump = true;
    const majorityBaseMs = this.#findMajorityBase();
    const aheadOfMajorityMs = this.#findAheadOfMajorityMs(majorityBaseMs);
    if (majorityBaseMs !== undefined && !differ(systemBaseMs, majorityBaseMs)) {
      this.#confirmedWallMs = systemBaseMs + now;
      // A clock that was ahead has been corrected.
      this.#trustedBaseMs = Math.min(this.#trustedBaseMs, systemBaseMs);
    }
    this.#updateTrustedBase(now);
    this.#timestampBaseMs = this.#chooseTimestampBase(majorityBaseMs, aheadOfMajorityMs);
    const usesSystemClock = this.#timestampBaseMs === systemBaseMs;
    this.#aheadOfMajorityMs = usesSystemClock ? aheadOfMajorityMs : 0;
    this.#fastPathFromMs = usesSystemClock ? systemBaseMs + now : Infinity;
    if (hasJumped) this.#onJump();
  }

  /**
   * Whether the system clock, as of the last check, agreed with both the trusted time and at least one other machine.
   */
  #isTrustedAndSharedTime(): boolean {
    const systemBaseMs = this.#systemBaseMs;
    return (
      !differ(systemBaseMs, this.#trustedBaseMs) && this.#voteBases.some((baseMs) => !differ(baseMs, systemBaseMs))
    );
  }

  /**
   * Returns the system clock's base, or the reference base if the system clock is provably far ahead of it or more than
   * a day behind.
   */
  #chooseTimestampBase(majorityBaseMs: number | undefined, aheadOfMajorityMs: number): number {
    const systemBaseMs = this.#systemBaseMs;
    const isTrustedTimeUncontested = majorityBaseMs === undefined || !differ(majorityBaseMs, this.#trustedBaseMs);
    // Choose the reference. The trusted time advances smoothly, while the majority's time varies with the latency of
    // each vote. But the trusted time may be missing the downtime of a restart, so it is used only if the majority's
    // time is close to it, or there is no majority.
    const prefersTrustedTime =
      majorityBaseMs === undefined || Math.abs(majorityBaseMs - this.#trustedBaseMs) <= voteDelayMs;
    const referenceBaseMs = prefersTrustedTime ? this.#trustedBaseMs : majorityBaseMs;
    // Data with a timestamp that is too early is deleted too soon, so a clock that seems to be ahead is overridden only
    // if the majority says so. Even the majority is ignored if it is far behind a time that was confirmed before,
    // because those machines have then lost their time, as in a reboot without a battery.
    const isOutvoted =
      aheadOfMajorityMs > timestampSkewMsMax &&
      this.#confirmedWallMs - (referenceBaseMs + this.#checkedAt) <= timestampSkewMsMax;
    // Even without a majority, a jump of months away from a time that another machine shared counts as an error.
    const isAhead =
      isOutvoted ||
      (isTrustedTimeUncontested && this.#hasJumpedFromSharedTime && systemBaseMs - referenceBaseMs > farJumpMs);
    return (isAhead || referenceBaseMs - systemBaseMs > timestampSkewMsMax) && !this.#isTimeFake()
      ? referenceBaseMs
      : systemBaseMs;
  }

  #refreshVotes(): void {
    for (const [machine, { at }] of this.#votes) if (this.#checkedAt >= at + probationMs) this.#votes.delete(machine);
    const votes = [...this.#votes.values()];
    this.#voteBases = votes.map(({ baseMs }) => baseMs).toSorted((left, right) => left - right);
    this.#voteExpiresAt = Math.min(...votes.map(({ at }) => at)) + probationMs;
  }

  /**
   * Returns the median base of all clocks, including the local one. An even number of clocks has a low and a high
   * median.
   */
  #findMedian(which: 'low' | 'high'): number {
    const index = (this.#voteBases.length + (which === 'low' ? 0 : 1)) >> 1;
    // Clamping the local base between the two neighbouring votes gives the median without inserting it into the list.
    return Math.min(
      Math.max(this.#systemBaseMs, this.#voteBases[index - 1] ?? -Infinity),
      this.#voteBases[index] ?? Infinity,
    );
  }

  /** Returns the base on which a strict majority of clocks agrees, if there is one and there is at least one vote. */
  #findMajorityBase(): number | undefined {
    if (this.#voteBases.length === 0) return undefined;
    const medianBaseMs = this.#findMedian('low');
    let count = differ(this.#systemBaseMs, medianBaseMs) ? 0 : 1;
    for (const baseMs of this.#voteBases) if (!differ(baseMs, medianBaseMs)) count += 1;
    return 2 * count > this.#voteBases.length + 1 ? medianBaseMs : undefined;
  }

  /** Returns how far the local clock is ahead of the majority. Only votes received since its last jump count. */
  #findAheadOfMajorityMs(majorityBaseMs: number | undefined): number {
    if (majorityBaseMs === undefined || !isLater(this.#systemBaseMs, majorityBaseMs)) return 0;
    const votes = [...this.#votes.values()].filter(
      (vote) => !vote.isBeforeJump && !differ(vote.baseMs, majorityBaseMs),
    );
    return 2 * votes.length > this.#votes.size + 1 ? Math.round(this.#systemBaseMs - majorityBaseMs) : 0;
  }

  #updateTrustedBase(now: number): void {
    const systemBaseMs = this.#systemBaseMs;
    const { baseMs = systemBaseMs } = this.#probation ?? {};
    // Restart the probation if the clock has gone backwards, or has moved forwards again after a backward jump.
    if (isLater(baseMs, systemBaseMs) || (isLater(systemBaseMs, baseMs) && baseMs < this.#trustedBaseMs)) {
      this.#probation = undefined;
    }
    const probation = this.#probation;
    const isBackwardJump = systemBaseMs < this.#trustedBaseMs;
    const isDisputed = isBackwardJump
      ? isLater(this.#findMedian('high'), systemBaseMs)
      : isLater(systemBaseMs, this.#findMedian('low'));
    if (probation !== undefined && now - probation.since >= (isDisputed ? disputedProbationMs : probationMs)) {
      this.#trustedBaseMs = probation.baseMs;
      this.#probation = undefined;
    }
    // Trust the system clock immediately if it agrees with the trusted time, was not set before, or is faked by a test.
    if (
      !differ(systemBaseMs, this.#trustedBaseMs) ||
      this.#trustedBaseMs + now < earliestValidTimeMs ||
      this.#isTimeFake()
    ) {
      this.#trustedBaseMs = systemBaseMs;
      this.#probation = undefined;
      this.#hasUntrustedJump = this.#hasJumpedFromSharedTime = false;
    } else this.#probation ??= { baseMs: systemBaseMs, since: now };
  }
}

function isLater(leftMs: number, rightMs: number): boolean {
  return leftMs - rightMs > toleranceMs;
}

function differ(leftMs: number, rightMs: number): boolean {
  return Math.abs(leftMs - rightMs) > toleranceMs;
}
