import { assert } from '../assert.ts';
import { after, type CancelTimer, type Clock, type MonotonicMs, setSharedTimer } from '../clock.ts';
import { emptySlots } from '../collections/empty-slots.ts';

/**
 * An object with a deadline, such as a call. The four fields belong to the wheel: they start as `undefined`,
 * `undefined`, -1 and 0, and the object itself never changes them. An object can be in one wheel only, with one
 * deadline.
 */
export interface WheelEntry {
  /** Called when the deadline has passed. The entry is no longer in the wheel and may be set again. MUST NOT throw. */
  onDeadline(now: MonotonicMs): void;
  wheelNext: WheelEntry | undefined;
  wheelPrevious: WheelEntry | undefined;
  /** Index of the slot whose list holds the entry, or -1 if it has no deadline. */
  wheelSlot: number;
  /** The tick at which the entry is due. */
  wheelTick: number;
}

export interface TimerWheelOptions {
  /**
   * Resolution of the wheel: the most by which `onDeadline` is late. It is never early.
   * @defaultValue 10
   */
  readonly tickMs?: number;
}

/**
 * Manages thousands of deadlines with a single clock timer: a hierarchical timing wheel (Varghese and Lauck 1987,
 * scheme 7).
 *
 * Level 0 has one slot for each of the current 64 ticks, level 1 has one for every 64 of the current 4096 ticks, and so
 * on. An entry is in the lowest level that covers its tick. When the time of a higher slot begins, its entries cascade
 * to lower levels, so an entry moves at most four times. Setting or cancelling a deadline changes a few list links and
 * allocates nothing.
 *
 * Entries with the same tick are called in the order in which they were set. The timer is armed for the next non-empty
 * slot. An empty wheel leaves its timer armed if the clock allows that, because otherwise each isolated call would set
 * and clear a Node.js timer.
 */
export class TimerWheel {
  readonly #clock: Clock;
  readonly #tickMs: number;
  readonly #originMs: MonotonicMs;
  /** First and last entry of each slot's linked list, indexed by `level * slotsPerLevel + position`. */
  readonly #heads: (WheelEntry | undefined)[] = emptySlots(slotCount);
  readonly #tails: (WheelEntry | undefined)[] = emptySlots(slotCount);
  readonly #levelSizes: number[] = spans.map(() => 0);
  #size = 0;
  /** The current tick. The entries of all earlier ticks have been called. */
  #tick = 0;
  /** The tick for which the timer is armed, or `Infinity`. */
  #armedTick = Number.POSITIVE_INFINITY;
  #cancelTimer: CancelTimer | undefined;
  /** True while due entries are being called. The timer is armed again only afterwards. */
  #isFiring = false;
  /** True while a call of `#disarmEmpty` is scheduled. */
  #isDisarmScheduled = false;
  /** The wheel is empty, but has left its timer armed. */
  #isArmedWhileEmpty = false;
  /**
   * The value of `#tick` when the last deadline was placed, or -1. While `#tick` is unchanged, `#cachedTick` and
   * `#cachedSlot` are a valid cache, which helps because many calls have their deadline in the same tick.
   */
  #cachedAtTick = -1;
  /** Tick of the last deadline that was placed. */
  #cachedTick = 0;
  /** Slot of `#cachedTick`. */
  #cachedSlot = 0;

  constructor(clock: Clock, options: TimerWheelOptions = {}) {
    this.#clock = clock;
    this.#tickMs = options.tickMs ?? 10;
    this.#originMs = clock.now();
    assert(this.#tickMs > 0, 'a tick longer than 0 ms');
  }

  /** Number of entries that have a deadline. */
  get size(): number {
    return this.#size;
  }

  /**
   * Sets or replaces the deadline of an entry. A deadline in the past fires at the next tick, never inside this call.
   */
  set(entry: WheelEntry, at: MonotonicMs): void {
    assert(Number.isFinite(at), 'a finite deadline');
    if (entry.wheelSlot >= 0) this.#unlink(entry);
    // A timer that was left armed is a real one. If a test has installed fake timers since, it could not advance that
    // timer, so replace it.
    if (this.#isArmedWhileEmpty && this.#clock.mayLeaveTimer?.() !== true) this.#disarm();
    this.#isArmedWhileEmpty = false;
    if (this.#isInCachedSlot(at)) {
      entry.wheelTick = this.#cachedTick;
      this.#append(entry, this.#cachedSlot);
      return;
    }
    // An empty wheel does not advance, so move it to the present first.
    if (this.#size === 0 && !this.#isFiring) this.#tick = this.#nowTick();
    entry.wheelTick = Math.max(this.#tick + 1, this.#tickAt(at));
    this.#link(entry);
    if (!this.#isFiring && this.#slotTick(entry.wheelSlot) < this.#armedTick) this.#catchUpAndArm(entry);
    this.#cachedAtTick = this.#tick;
    this.#cachedTick = entry.wheelTick;
    this.#cachedSlot = entry.wheelSlot;
  }

  /** Removes the deadline of an entry. Does nothing when it has none. */
  cancel(entry: WheelEntry): void {
    if (entry.wheelSlot < 0) return;
    this.#unlink(entry);
    if (this.#size > 0) return;
    this.#isArmedWhileEmpty = this.#clock.mayLeaveTimer?.() === true;
    if (!this.#isArmedWhileEmpty) this.#disarmSoon();
  }

  /** Removes all deadlines. */
  clear(): void {
    for (let slot = 0; slot < slotCount; slot += 1) {
      for (let entry = this.#heads[slot]; entry !== undefined; entry = this.#heads[slot]) this.#unlink(entry);
    }
    this.#disarm();
  }

  /** Calls `onDeadline` of every entry immediately, for an owner that is stopping. */
  expireAll(): void {
    for (let slot = 0; slot < slotCount; slot += 1) {
      for (let entry = this.#heads[slot]; entry !== undefined; entry = this.#heads[slot]) {
        this.#unlink(entry);
        entry.onDeadline(this.#clock.now());
      }
    }
    this.#disarm();
  }

  /**
   * Whether a deadline falls in the cached slot. If so, the timer is already armed for that slot or an earlier one,
   * because disarming invalidates the cache.
   */
  #isInCachedSlot(at: MonotonicMs): boolean {
    if (this.#tick !== this.#cachedAtTick || this.#cancelTimer === undefined) return false;
    return at <= this.#timeOf(this.#cachedTick) && at > this.#timeOf(this.#cachedTick - 1);
  }

  /**
   * Rearms the timer for an entry whose slot is earlier than the armed one. The wheel first advances to the present,
   * where a lower level may cover the entry.
   */
  #catchUpAndArm(entry: WheelEntry): void {
    const nowTick = this.#nowTick();
    if (nowTick > this.#tick && nowTick < this.#armedTick) {
      this.#unlink(entry);
      this.#tick = nowTick;
      entry.wheelTick = Math.max(entry.wheelTick, nowTick + 1);
      this.#link(entry);
    }
    this.#arm();
  }

  #arm(): void {
    const tick = this.#nextTick();
    if (tick === this.#armedTick) return;
    this.#disarm();
    if (tick === Number.POSITIVE_INFINITY) return;
    this.#armedTick = tick;
    this.#cancelTimer = setSharedTimer(this.#clock, this.#timeOf(tick), this.#onTimer);
  }

  /**
   * Disarms at the end of the turn, if the wheel is still empty. Responses often empty the wheel, and the next calls
   * refill it immediately.
   */
  #disarmSoon(): void {
    if (this.#isDisarmScheduled || this.#cancelTimer === undefined) return;
    this.#isDisarmScheduled = true;
    this.#clock.afterTurn(this.#disarmEmpty);
  }

  readonly #disarmEmpty = (): void => {
    this.#isDisarmScheduled = false;
    if (this.#size === 0) this.#disarm();
  };

  #disarm(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    this.#armedTick = Number.POSITIVE_INFINITY;
    this.#cachedAtTick = -1;
  }

  /** Calls all entries that are due, slot by slot, and sets the timer for the next slot. */
  readonly #onTimer = (): void => {
    this.#disarm();
    this.#isFiring = true;
    try {
      const nowTick = this.#nowTick();
      for (let tick = this.#nextTick(); tick <= nowTick; tick = this.#nextTick()) {
        this.#tick = tick;
        this.#cascade();
        this.#fireDueEntries();
      }
      // No entry lies between this tick and the present, so skipping ahead does not change the level of any entry.
      this.#tick = Math.max(this.#tick, nowTick);
    } finally {
      this.#isFiring = false;
      this.#arm();
    }
  };

  /** The last tick whose time has come. */
  #nowTick(): number {
    const now = this.#clock.now();
    const tick = this.#tickAt(now);
    return this.#timeOf(tick) > now ? tick - 1 : tick;
  }

  /** Returns the first tick that is not before `at`, corrected for any rounding error of the division. */
  #tickAt(at: MonotonicMs): number {
    const tick = Math.ceil((at - this.#originMs) / this.#tickMs);
    if (this.#timeOf(tick) < at) return tick + 1;
    return this.#timeOf(tick - 1) >= at ? tick - 1 : tick;
  }

  #timeOf(tick: number): MonotonicMs {
    return after(this.#originMs, tick * this.#tickMs);
  }

  /**
   * Moves the entries of the slots that begin at this tick to lower levels, the highest level first, which keeps their
   * order.
   */
  #cascade(): void {
    for (let level = spans.length - 1; level > 0; level -= 1) {
      const span = spans[level] ?? 1;
      if (this.#tick % span !== 0 || this.#levelSizes[level] === 0) continue;
      const slot = level * slotsPerLevel + ((this.#tick / span) % slotsPerLevel);
      const last = this.#tails[slot];
      for (let entry = this.#heads[slot]; entry !== undefined; entry = this.#heads[slot]) {
        this.#unlink(entry);
        this.#link(entry);
        // An entry beyond the range of the last level may be appended to the same slot again, so stop at the original
        // tail.
        if (entry === last) break;
      }
    }
  }

  #fireDueEntries(): void {
    const slot = this.#tick % slotsPerLevel;
    for (let entry = this.#heads[slot]; entry !== undefined; entry = this.#heads[slot]) {
      this.#unlink(entry);
      entry.onDeadline(this.#clock.now());
    }
  }

  /**
   * The first tick of the next slot that is not empty. All slots of a lower level come before those of a higher one.
   */
  #nextTick(): number {
    for (let level = 0; level < spans.length; level += 1) {
      if (this.#levelSizes[level] === 0) continue;
      const span = spans[level] ?? 1;
      const currentSpanIndex = Math.floor(this.#tick / span);
      // Level 0 includes the current tick: entries that have just moved down may be due.
      for (let step = level === 0 ? 0 : 1; step < slotsPerLevel; step += 1) {
        const slot = level * slotsPerLevel + ((currentSpanIndex + step) % slotsPerLevel);
        if (this.#heads[slot] !== undefined) return (currentSpanIndex + step) * span;
      }
    }
    return Number.POSITIVE_INFINITY;
  }

  /** The first tick of a slot in the future. */
  #slotTick(slot: number): number {
    const level = Math.floor(slot / slotsPerLevel);
    const span = spans[level] ?? 1;
    const currentSpanIndex = Math.floor(this.#tick / span);
    const slotsAhead = (((slot - currentSpanIndex) % slotsPerLevel) + slotsPerLevel) % slotsPerLevel;
    return (currentSpanIndex + slotsAhead) * span;
  }

  #link(entry: WheelEntry): void {
    this.#append(entry, this.#slotOf(entry.wheelTick));
  }

  #append(entry: WheelEntry, slot: number): void {
    const tail = this.#tails[slot];
    entry.wheelSlot = slot;
    entry.wheelPrevious = tail;
    entry.wheelNext = undefined;
    if (tail === undefined) this.#heads[slot] = entry;
    else tail.wheelNext = entry;
    this.#tails[slot] = entry;
    this.#adjustSizes(slot, 1);
  }

  #unlink(entry: WheelEntry): void {
    const { wheelNext, wheelPrevious, wheelSlot } = entry;
    if (wheelPrevious === undefined) this.#heads[wheelSlot] = wheelNext;
    else wheelPrevious.wheelNext = wheelNext;
    if (wheelNext === undefined) this.#tails[wheelSlot] = wheelPrevious;
    else wheelNext.wheelPrevious = wheelPrevious;
    entry.wheelNext = undefined;
    entry.wheelPrevious = undefined;
    entry.wheelSlot = -1;
    this.#adjustSizes(wheelSlot, -1);
  }

  #adjustSizes(slot: number, change: number): void {
    const level = (slot / slotsPerLevel) | 0;
    this.#levelSizes[level] = (this.#levelSizes[level] ?? 0) + change;
    this.#size += change;
  }

  /** Returns the slot for a tick, in the lowest level whose current rotation includes that tick. */
  #slotOf(tick: number): number {
    const top = spans.length - 1;
    let level = 0;
    let span = 1;
    while (
      level < top &&
      Math.floor(tick / (span * slotsPerLevel)) !== Math.floor(this.#tick / (span * slotsPerLevel))
    ) {
      level += 1;
      span *= slotsPerLevel;
    }
    // An entry beyond the range of the last level waits in its farthest slot, and is placed again from there.
    const farthest = this.#tick + (slotsPerLevel - 1) * span;
    const clampedTick = level === top ? Math.min(tick, farthest) : tick;
    return level * slotsPerLevel + (Math.floor(clampedTick / span) % slotsPerLevel);
  }
}

const slotsPerLevel = 64;
/** Ticks in one slot of each level. With ticks of 10 ms these are 10 ms, 0.64 s, 41 s, 44 min and 47 h. */
const spans: readonly number[] = [1, 64, 64 ** 2, 64 ** 3, 64 ** 4];
const slotCount = slotsPerLevel * spans.length;
