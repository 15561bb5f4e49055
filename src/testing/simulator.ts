import { assert, type InvariantWatch, must, watchInvariants } from '../base/assert.ts';
import { type CancelTimer, type Clock, type MonotonicMs, toMonotonicMs, toWallMs, type WallMs } from '../base/clock.ts';
import { type Random, SeededRandom } from '../base/random.ts';
import { TimerQueue } from '../base/time/timer-queue.ts';
import { afterPromises, afterRealTurn } from './real-turn.ts';

/** Options of a simulation. */
export interface SimulatorOptions {
  /** The seed of the simulation. The same seed gives exactly the same run. */
  readonly seed: number;
  /** Wall clock at time 0, in milliseconds since 1970. @defaultValue 2026-01-01T00:00:00Z */
  readonly wallStartMs?: number;
}

/**
 * A deterministic discrete-event simulator: one clock and one event queue for all simulated nodes. Time only advances
 * during `run`, `runAsync`, `runUntil` or `settle`, which must not overlap, and it jumps from one event to the next.
 *
 * Events run in the order of their time, and events with the same time in the order in which they were scheduled. A
 * binary heap holds future events. A ring buffer holds those scheduled for the current instant, which makes `afterTurn`
 * cheap. Heap events that are due at the current instant were scheduled earlier, so they run before the ring.
 */
export class Simulator implements Clock {
  readonly seed: number;
  /**
   * Random numbers of this run. Use a `fork` for each purpose, so that one purpose does not change the numbers of
   * another.
   */
  readonly random: Random;
  readonly #wallStartMs: number;
  readonly #heap = new EventHeap();
  readonly #currentInstantEvents = new EventRing();
  /** Receives the first failed assertion of the simulated code, through `watchInvariants`. */
  readonly #invariants: InvariantWatch = { broken: undefined };
  #now = 0;
  #eventCount = 0;
  /** Number of events that have run at the current instant, to detect livelocks. */
  #instantEventCount = 0;
  #fingerprint = 0;
  #running = false;
  /** Real work that the next asynchronous run waits for. See `pauseUntil`. */
  #pendingRealWork: Promise<unknown> | undefined;

  constructor(options: SimulatorOptions) {
    this.seed = options.seed;
    this.random = new SeededRandom(options.seed);
    this.#wallStartMs = options.wallStartMs ?? 1_767_225_600_000;
    watchInvariants(this.#invariants);
  }

  /** Number of events that have run. */
  get eventCount(): number {
    return this.#eventCount;
  }

  /** Number of scheduled events, including some cancelled ones. */
  get pendingCount(): number {
    return this.#heap.size + this.#currentInstantEvents.size;
  }

  /**
   * A hash over the times of all events. It is equal for two runs of the same seed, unless something is not
   * deterministic.
   */
  get fingerprint(): number {
    return this.#fingerprint >>> 0;
  }

  /** @internal The first invariant that has failed, even if its error was caught. No event runs after it, and each run throws it. */
  get brokenInvariant(): Error | undefined {
    return this.#invariants.broken;
  }

  now(): MonotonicMs {
    return toMonotonicMs(this.#now);
  }

  wallMs(): WallMs {
    return toWallMs(this.#wallStartMs + Math.floor(this.#now));
  }

  setTimer(at: MonotonicMs, fire: () => void): CancelTimer {
    const event: SimEvent = { at, run: fire };
    if (at > this.#now) {
      this.#heap.push(event);
      return () => {
        if (event.run === undefined) return;
        event.run = undefined;
        this.#heap.cancelOne();
      };
    }
    // Times in the past and NaN also get here, and run at the current instant.
    event.at = this.#now;
    this.#currentInstantEvents.push(event);
    return () => {
      event.run = undefined;
    };
  }

  afterTurn(run: () => void): void {
    this.#currentInstantEvents.push({ at: this.#now, run });
  }

  /** Runs all events of the next `durationMs` and returns their number. Only for code without promises. */
  run(durationMs: number): number {
    const end = this.#beginRun(durationMs);
    const before = this.#eventCount;
    try {
      while (this.#runNext(end));
    } finally {
      this.#running = false;
    }
    this.#now = end;
    return this.#eventCount - before;
  }

  /** @internal Runs the next event, for a caller with its own loop. An event must be pending. */
  step(): void {
    this.#runNext(Number.POSITIVE_INFINITY);
  }

  /** Like `run`, but runs promise callbacks after each event. */
  async runAsync(durationMs: number): Promise<number> {
    const before = this.#eventCount;
    await this.#runUntilCondition(durationMs, () => false);
    return this.#eventCount - before;
  }

  /**
   * Runs until the condition is true. It is checked whenever all events of a moment have run. Returns false if that
   * takes longer than `maxMs`. The clock stops at the moment when the condition became true.
   */
  runUntil(condition: () => boolean, maxMs: number): Promise<boolean> {
    return this.#runUntilCondition(maxMs, condition);
  }

  /** Runs until the promise settles, and returns its result. Throws if that takes longer than `maxMs`. */
  async settle<T>(promise: Promise<T>, maxMs: number): Promise<T> {
    let settled = false;
    const markSettled = (): void => {
      settled = true;
    };
    promise.then(markSettled, markSettled);
    const inTime = await this.runUntil(() => settled, maxMs);
    assert(inTime, `the promise to settle within ${maxMs} simulated ms`);
    return promise;
  }

  /**
   * Makes the next asynchronous run wait for work that takes real time, such as loading code. That run rejects if the
   * work does.
   */
  pauseUntil(work: Promise<unknown>): void {
    this.#pendingRealWork = Promise.all([this.#pendingRealWork, work]);
  }

  /** Mixes a number into the fingerprint, such as the result of a choice. */
  mark(value: number): void {
    // 0x01000193 is the 32-bit FNV prime.
    this.#fingerprint = Math.imul(this.#fingerprint ^ value, 0x01000193) + 1;
  }

  /** Marks the simulator as running, and returns the time at which the run ends. */
  #beginRun(durationMs: number): number {
    assert(!this.#running, 'a simulator that is not running already');
    assert(durationMs >= 0, `a duration of 0 ms or more, not ${durationMs}`);
    watchInvariants(this.#invariants);
    this.#running = true;
    return this.#now + durationMs;
  }

  /**
   * Runs one event at a time, with promise callbacks in between, until `condition` holds or the duration has passed.
   * Resolves to whether the condition holds.
   */
  #runUntilCondition(durationMs: number, condition: () => boolean): Promise<boolean> {
    const end = this.#beginRun(durationMs);
    return new Promise<boolean>((resolve, reject) => {
      const stop = (): void => {
        this.#running = false;
      };
      const step = (): void => {
        try {
          this.#checkInvariants();
          const isInstantDrained = this.#nextAt() !== this.#now;
          if (isInstantDrained && condition()) {
            stop();
            resolve(true);
          } else if (this.#runNext(end)) {
            // Yielding to the real event loop lets the process handle signals. It happens after a fixed number of
            // events, so runs stay deterministic.
            (this.#eventCount % realTurnEvery === 0 ? afterRealTurn : afterPromises)(step);
          } else {
            this.#now = end;
            stop();
            resolve(condition());
          }
        } catch (error) {
          stop();
          reject(error);
        }
      };
      const realWork = this.#pendingRealWork;
      this.#pendingRealWork = undefined;
      if (realWork === undefined) afterRealTurn(step);
      else realWork.then(() => afterRealTurn(step), reject);
    });
  }

  #checkInvariants(): void {
    if (this.#invariants.broken !== undefined) throw this.#invariants.broken;
  }

  #nextAt(): number {
    return this.#currentInstantEvents.size > 0 ? this.#now : this.#heap.nextAt();
  }

  /** Runs the next event if it is due by `end`. */
  #runNext(end: number): boolean {
    this.#checkInvariants();
    const at = this.#heap.nextAt();
    if (at > this.#now && this.#currentInstantEvents.size > 0) {
      this.#execute(this.#currentInstantEvents.shift());
      return true;
    }
    if (at > end) return false;
    this.#execute(this.#heap.pop());
    return true;
  }

  #execute(event: SimEvent): void {
    const { run } = event;
    if (run === undefined) return;
    event.run = undefined;
    this.#instantEventCount = event.at === this.#now ? this.#instantEventCount + 1 : 1;
    assert(this.#instantEventCount <= instantEventsMax, `time to move on from ${this.#now} ms`);
    this.#now = event.at;
    this.#eventCount += 1;
    // Microseconds are precise enough to distinguish runs, and are integers.
    this.mark((event.at * 1000) | 0);
    run();
  }
}

/** Events between two turns of the real event loop. */
const realTurnEvery = 1024;

/**
 * Limit of events at one instant, higher than any valid run needs. It detects livelocks, such as two nodes that respond
 * to each other without delay.
 */
const instantEventsMax = 5_000_000;

interface SimEvent {
  at: number;
  /** `undefined` after it ran or was cancelled. */
  run: (() => void) | undefined;
}

/**
 * The future events, ordered by time. Cancelled events are removed lazily: when they reach the top, or when they make
 * up half of the heap.
 */
class EventHeap {
  readonly #events = new TimerQueue<SimEvent>();
  #cancelled = 0;

  get size(): number {
    return this.#events.size;
  }

  /** The time of the first event that was not cancelled, or infinity. */
  nextAt(): number {
    for (;;) {
      const first = this.#events.peek();
      if (first === undefined) return Number.POSITIVE_INFINITY;
      if (first.run !== undefined) return first.at;
      this.pop();
      this.#cancelled -= 1;
    }
  }

  push(event: SimEvent): void {
    this.#events.add(event.at, event);
  }

  pop(): SimEvent {
    return must(this.#events.take(), 'an event to pop');
  }

  /** Counts a cancelled event, and removes all of them if that is worth the effort. */
  cancelOne(): void {
    this.#cancelled += 1;
    if (this.#cancelled < 64 || this.#cancelled * 2 < this.#events.size) return;
    this.#events.keep((event) => event.run !== undefined);
    this.#cancelled = 0;
  }
}

/** A ring buffer for events of the current moment. It grows when needed. */
class EventRing {
  /** The length is always a power of two, so that indexes can wrap with a bit mask. */
  #events: (SimEvent | undefined)[] = Array.from({ length: 64 });
  #head = 0;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  push(event: SimEvent): void {
    if (this.#size === this.#events.length) this.#grow();
    this.#events[(this.#head + this.#size) & (this.#events.length - 1)] = event;
    this.#size += 1;
  }

  shift(): SimEvent {
    const event = must(this.#events[this.#head], 'an event to shift');
    this.#events[this.#head] = undefined;
    this.#head = (this.#head + 1) & (this.#events.length - 1);
    this.#size -= 1;
    return event;
  }

  #grow(): void {
    const grown: (SimEvent | undefined)[] = Array.from({ length: this.#events.length * 2 });
    for (let index = 0; index < this.#size; index += 1) {
      grown[index] = this.#events[(this.#head + index) & (this.#events.length - 1)];
    }
    this.#events = grown;
    this.#head = 0;
  }
}
