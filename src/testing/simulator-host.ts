import type { ArrivalKind } from '../io/transport/network-conditions.ts';
import { type CancelTimer, type Clock, type MonotonicMs, toMonotonicMs, toWallMs, type WallMs } from '../base/clock.ts';
import type { Random } from '../base/random.ts';
import { machineToWallMs } from '../base/time/cautious-time.ts';
import type { Duration } from '../config/units.ts';
import { readSimulatedTime } from './simulated-time.ts';
import type { Simulator } from './simulator.ts';

/** Options of a simulated machine. */
export interface SimHostOptions {
  /**
   * Processor time of each event: a timer, a datagram, received bytes, the end of a turn. Above 0, events queue while
   * one runs, as on a real machine. Sensible: 0.01 to 0.1.
   * @defaultValue 0
   */
  readonly eventCostMs?: number;
  /**
   * How much faster its clock runs than simulated time, in parts per million. Real clocks stay below 200.
   * @defaultValue 0
   */
  readonly clockSkewPpm?: number;
  /**
   * Initial value of the machine's monotonic clock. Different values on each machine expose code that compares the
   * clocks of two machines.
   * @defaultValue 0
   */
  readonly clockOriginMs?: number;
  /** How far its wall clock is ahead of the others. Negative: behind. See `setWallClock`. @defaultValue 0 */
  readonly wallClockOffsetMs?: number;
  /**
   * Number of datagrams that the operating system buffers while the process does not read. Further ones are dropped.
   * @defaultValue 256 (Linux, 208 KiB)
   */
  readonly datagramQueueMax?: number;
  /**
   * @internal Maximum number of arrivals per turn. The default suits datagrams; Node.js reads all connections in each
   * turn.
   */
  readonly arrivalsPerTurn?: number;
  /** @internal Receives the clock of each new process, and returns the clock that the process uses. */
  readonly onProcess?: (clock: Clock) => Clock;
  /** @internal Called before each event of a process. */
  readonly onEvent?: () => void;
}

/**
 * The phase of Node's event loop that is blocked. It decides whether expired timers or waiting packets come first
 * afterwards.
 */
export type StallPhase = 'timer' | 'io' | 'immediate';

/**
 * The event loop of one simulated machine. `SimNetwork` creates one per machine, and all timers, packets and disk
 * completions of its process pass through it.
 *
 * A turn is one iteration of the loop. It follows Node's phases: expired timers, then arrivals (packets and disk
 * completions, at most 32 per turn, like libuv), then the callbacks of `afterTurn`, which resembles `setImmediate`.
 * While the process is blocked, or an event costs processor time, further events are queued and then run in that order.
 * Each event of the machine is one event of the simulator, so promise callbacks run between them, as in Node.
 *
 * `kill` discards all queued events, and no timer of the killed process fires afterwards. `revive` starts a new process
 * with a new `clock`.
 */
export class SimHost {
  readonly name: string;
  readonly #simulator: Simulator;
  readonly #random: Random;
  readonly #eventCostMs: number;
  readonly #datagramQueueMax: number;
  readonly #arrivalsPerTurn: number;
  readonly #time: TimeView;
  readonly #hooks: Pick<SimHostOptions, 'onProcess' | 'onEvent'>;
  readonly #timers = new Fifo();
  readonly #arrivals = new Fifo();
  readonly #afterTurnCallbacks = new Fifo();
  #clock: Clock;
  /** Arrivals that `blockIo` is holding back, in order. */
  #blockedArrivals: HostEvent[] = [];
  /** Number of datagrams in `#arrivals` and `#blockedArrivals`. Never above `#datagramQueueMax`. */
  #datagramsWaiting = 0;
  #phase: 'timers' | 'arrivals' | 'turn-ends' = 'timers';
  /** Number of events that the current phase may still run. The timers phase is limited by time instead. */
  #phaseEventsLeft = 0;
  /**
   * Simulated time at which the first timer of the current phase ran. As in Node, a timer that expires later waits for
   * the next turn. Otherwise slow timers could keep a process from ever reading a packet.
   */
  #timersBeganAt: number | undefined;
  /** Simulated time until which the process is blocked. */
  #busyUntil = 0;
  /** Simulated time until which `blockIo` holds back all traffic. */
  #ioBlockedUntil = 0;
  /** True while a call of `#step` is scheduled in the simulator. */
  #isStepScheduled = false;
  /** True while an event of this machine is executing. */
  #running = false;
  /** Generation of the process, incremented by `kill`. Callbacks of an older generation are ignored. */
  #generation = 0;
  #up = true;
  #overflowCount = 0;
  #wallClockOffsetMs: number;

  constructor(name: string, simulator: Simulator, options: SimHostOptions = {}) {
    this.name = name;
    this.#simulator = simulator;
    this.#hooks = options;
    this.#random = simulator.random.fork(`host ${name}`);
    this.#eventCostMs = options.eventCostMs ?? 0;
    this.#datagramQueueMax = options.datagramQueueMax ?? 256;
    this.#arrivalsPerTurn = options.arrivalsPerTurn ?? arrivalsPerTurn;
    this.#wallClockOffsetMs = options.wallClockOffsetMs ?? 0;
    this.#time = new TimeView(options.clockOriginMs ?? 0, 1 + (options.clockSkewPpm ?? 0) / 1e6);
    this.#clock = this.#newClock();
  }

  /**
   * The clock of the current process. The clock of a process that was killed still shows the time but never calls
   * back.
   */
  get clock(): Clock {
    return this.#clock;
  }

  get up(): boolean {
    return this.#up;
  }

  /** Datagrams that were dropped because the process did not read in time. */
  get overflowCount(): number {
    return this.#overflowCount;
  }

  /** @internal How long the process stays blocked. Stalls and pauses that overlap add up. */
  get busyMs(): number {
    return Math.max(0, this.#busyUntil - this.#simulator.now());
  }

  /** How long data that is sent now stays on the machine. */
  get ioDelayMs(): number {
    return Math.max(0, this.#ioBlockedUntil - this.#simulator.now());
  }

  /**
   * Blocks the process for this long, as a long computation does. Code under test can call it to state its own cost.
   */
  spend(durationMs: number): void {
    if (this.#isIdle()) this.#timersBeganAt = undefined;
    this.#busyUntil = Math.max(this.#busyUntil, this.#simulator.now()) + durationMs;
  }

  /** Blocks the event loop inside a callback of this phase. */
  stall(time: Duration | number, phase: StallPhase): void {
    this.spend(readSimulatedTime(time));
    // Measured in Node 20: after a stall in a timer, packets always came first; after one in an immediate, timers;
    // after one in I/O, timers in 76 of 100 cases.
    if (phase === 'timer' || (phase === 'io' && this.#random.below(100) >= 76)) this.#enterArrivals();
    else this.#enterTurnEnds();
  }

  /**
   * Stops and continues the process, like SIGSTOP and SIGCONT. It usually sleeps while waiting for packets, so
   * packets come first afterwards.
   */
  pause(time: Duration | number): void {
    this.spend(readSimulatedTime(time));
    this.#enterArrivals();
  }

  /**
   * Holds everything that the process sends and receives, while its timers run on. Afterwards, the held data passes
   * in order.
   */
  blockIo(durationMs: number): void {
    const until = this.#simulator.now() + durationMs;
    if (until <= this.#ioBlockedUntil) return;
    this.#ioBlockedUntil = until;
    this.#simulator.setTimer(toMonotonicMs(until), () => this.#releaseBlocked());
  }

  /**
   * Sets the wall clock, like an NTP client or a board that lost power: it is then `offsetMs` ahead of simulated time.
   */
  setWallClock(offsetMs: number): void {
    this.#wallClockOffsetMs = offsetMs;
  }

  /** Kills the process immediately. None of its timers or queued events will run. */
  kill(): void {
    this.#up = false;
    this.#generation += 1;
    for (const queue of [this.#timers, this.#arrivals, this.#afterTurnCallbacks]) queue.clear();
    this.#blockedArrivals = [];
    this.#datagramsWaiting = 0;
    this.#busyUntil = 0;
    this.#ioBlockedUntil = 0;
    this.#isStepScheduled = false;
  }

  /** Lets another process run here. It uses the new `clock`. */
  revive(): void {
    if (this.#up) return;
    this.#up = true;
    this.#clock = this.#newClock();
  }

  /**
   * Delivers an event from the network. If no process is running, it is handled immediately, as the operating system
   * would.
   */
  arrive(kind: ArrivalKind, run: () => void): void {
    const event: HostEvent = { run, isDatagram: kind === 'datagram' };
    const isBlocked = this.#up && (this.ioDelayMs > 0 || this.#blockedArrivals.length > 0);
    if (!isBlocked) this.#runOrQueueArrival(event);
    else if (this.#reserveQueueSpace(event)) this.#blockedArrivals.push(event);
  }

  /** Delivers the completion of a system call, such as disk I/O, to the process. */
  complete(run: () => void): void {
    this.#runOrQueueArrival({ run, isDatagram: false });
  }

  #runOrQueueArrival(event: HostEvent): void {
    const { run } = event;
    if (run === undefined) return;
    if (!this.#up) {
      run();
    } else if (this.#isIdle()) {
      this.#enterArrivals();
      this.#phaseEventsLeft -= 1;
      this.#runNow(run);
    } else if (this.#reserveQueueSpace(event)) {
      this.#arrivals.push(event);
      this.#scheduleStep();
    }
  }

  #newClock(): Clock {
    const generation = this.#generation;
    const isLive = (): boolean => this.#up && this.#generation === generation;
    // `machineMs` is the raw system clock. `wallMs` adds the correction that the node applies if it finds that clock
    // wrong.
    const machineMs = (): WallMs => toWallMs(this.#simulator.wallMs() + this.#wallClockOffsetMs);
    const clock: Clock = {
      now: () => this.#time.hostAt(this.#simulator.now()),
      wallMs: () => machineToWallMs(clock, machineMs()),
      machineMs,
      setTimer: (at, fire) => (isLive() ? this.#setTimer(at, fire) : () => undefined),
      afterTurn: (run) => {
        if (!isLive()) return;
        this.#afterTurnCallbacks.push({ run, isDatagram: false });
        this.#scheduleStep();
      },
    };
    return this.#hooks.onProcess?.(clock) ?? clock;
  }

  #setTimer(at: MonotonicMs, fire: () => void): CancelTimer {
    const generation = this.#generation;
    const event: HostEvent = { run: fire, isDatagram: false };
    const cancel = this.#simulator.setTimer(this.#time.simulatedAt(at), () => {
      if (generation === this.#generation) this.#runOrQueueTimer(event);
    });
    return () => {
      cancel();
      event.run = undefined;
    };
  }

  #runOrQueueTimer(event: HostEvent): void {
    const { run } = event;
    if (run === undefined) return;
    event.expiredAt = this.#simulator.now();
    if (!this.#isIdle()) {
      this.#timers.push(event);
      this.#scheduleStep();
      return;
    }
    this.#phase = 'timers';
    this.#timersBeganAt = event.expiredAt;
    this.#runNow(run);
  }

  #isIdle(): boolean {
    return !this.#isStepScheduled && !this.#running && this.#busyUntil <= this.#simulator.now();
  }

  #runNow(run: () => void): void {
    this.#running = true;
    this.#hooks.onEvent?.();
    if (this.#eventCostMs > 0) this.spend(this.#eventCostMs);
    try {
      run();
    } finally {
      this.#running = false;
    }
    if (this.#hasWork()) this.#scheduleStep();
  }

  #hasWork(): boolean {
    return this.#timers.size + this.#arrivals.size + this.#afterTurnCallbacks.size > 0;
  }

  #scheduleStep(): void {
    if (this.#isStepScheduled || this.#running) return;
    if (this.#isIdle()) this.#timersBeganAt = undefined;
    this.#isStepScheduled = true;
    const generation = this.#generation;
    const step = (): void => {
      if (generation !== this.#generation) return;
      this.#isStepScheduled = false;
      this.#step();
    };
    if (this.#busyUntil > this.#simulator.now()) this.#simulator.setTimer(toMonotonicMs(this.#busyUntil), step);
    else this.#simulator.afterTurn(step);
  }

  #step(): void {
    // A stall may have begun since this step was planned.
    const run = this.#busyUntil > this.#simulator.now() ? undefined : this.#next();
    if (run !== undefined) this.#runNow(run);
    else if (this.#hasWork()) this.#scheduleStep();
  }

  /** Takes the next event in the order of the phases. Returns `undefined` if all queues are empty. */
  #next(): (() => void) | undefined {
    while (this.#hasWork()) {
      const run = this.#nextOfPhase();
      if (run !== undefined) return run;
    }
    return undefined;
  }

  /** Takes the next event of the current phase. If there is none, moves to the next phase and returns `undefined`. */
  #nextOfPhase(): (() => void) | undefined {
    if (this.#phase === 'timers') {
      this.#timersBeganAt ??= this.#simulator.now();
      const { expiredAt = Number.POSITIVE_INFINITY } = this.#timers.first ?? {};
      if (expiredAt <= this.#timersBeganAt) return this.#timers.shift()?.run;
      this.#enterArrivals();
    } else if (this.#phase === 'arrivals') {
      if (this.#phaseEventsLeft > 0 && this.#arrivals.size > 0) return this.#nextArrival();
      this.#enterTurnEnds();
    } else if (this.#phaseEventsLeft > 0) {
      this.#phaseEventsLeft -= 1;
      return this.#afterTurnCallbacks.shift()?.run;
    } else {
      this.#phase = 'timers';
      this.#timersBeganAt = undefined;
    }
    return undefined;
  }

  #nextArrival(): (() => void) | undefined {
    this.#phaseEventsLeft -= 1;
    const event = this.#arrivals.shift();
    if (event?.isDatagram === true) this.#datagramsWaiting -= 1;
    return event?.run;
  }

  #enterArrivals(): void {
    this.#phase = 'arrivals';
    this.#phaseEventsLeft = this.#arrivalsPerTurn;
  }

  #enterTurnEnds(): void {
    this.#phase = 'turn-ends';
    this.#phaseEventsLeft = this.#afterTurnCallbacks.size;
  }

  /**
   * Counts a datagram as queued. Returns false, and counts an overflow, if the queue is full. Other events always fit.
   */
  #reserveQueueSpace(event: HostEvent): boolean {
    if (!event.isDatagram) return true;
    if (this.#datagramsWaiting >= this.#datagramQueueMax) {
      this.#overflowCount += 1;
      return false;
    }
    this.#datagramsWaiting += 1;
    return true;
  }

  #releaseBlocked(): void {
    // A later call of `blockIo` may have extended the block.
    if (this.ioDelayMs > 0) return;
    const released = this.#blockedArrivals;
    this.#blockedArrivals = [];
    for (const event of released) this.#arrivals.push(event);
    if (this.#hasWork()) this.#scheduleStep();
  }
}

/** Number of datagrams that libuv delivers before it does anything else. */
const arrivalsPerTurn = 32;

/** A queued event of a machine. */
interface HostEvent {
  /** `undefined` after it was cancelled. */
  run: (() => void) | undefined;
  readonly isDatagram: boolean;
  /** Simulated time at which a timer expired. */
  expiredAt?: number;
}

/** Converts simulated time to a machine's time and back. */
class TimeView {
  readonly #originMs: number;
  readonly #rate: number;

  constructor(originMs: number, rate: number) {
    this.#originMs = originMs;
    this.#rate = rate;
  }

  hostAt(simulatedMs: number): MonotonicMs {
    return toMonotonicMs(this.#originMs + simulatedMs * this.#rate);
  }

  /**
   * Returns the first simulated time at which the machine's clock shows at least `at`. A timer that fired too early
   * because of rounding would be set again forever.
   */
  simulatedAt(at: number): MonotonicMs {
    let simulatedMs = (at - this.#originMs) / this.#rate;
    while (this.hostAt(simulatedMs) < at) simulatedMs += 1e-6;
    return toMonotonicMs(simulatedMs);
  }
}

/** A queue with amortized constant-time `shift`. */
class Fifo {
  #events: HostEvent[] = [];
  #head = 0;

  get size(): number {
    return this.#events.length - this.#head;
  }

  get first(): HostEvent | undefined {
    return this.#events[this.#head];
  }

  push(event: HostEvent): void {
    this.#events.push(event);
  }

  shift(): HostEvent | undefined {
    const event = this.#events[this.#head];
    this.#head += 1;
    if (this.#head === this.#events.length) {
      this.clear();
    } else if (this.#head >= 1024 && this.#head * 2 > this.#events.length) {
      this.#events = this.#events.slice(this.#head);
      this.#head = 0;
    }
    return event;
  }

  clear(): void {
    this.#events = [];
    this.#head = 0;
  }
}
