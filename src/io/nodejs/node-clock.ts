/**
 * The production implementation of `Clock`, through which a node reads the time and sets its timers. Much of this file
 * exists so that a node keeps working in a user's tests that install fake timers. A *turn* is one iteration of the
 * event loop.
 */
import { performance as ownPerformance } from 'node:perf_hooks';
import timers from 'node:timers';
import { promisify } from 'node:util';
import {
  type CancelTimer,
  type Clock,
  type MonotonicMs,
  toMonotonicMs,
  toWallMs,
  type WallMs,
} from '../../base/clock.ts';
import { machineToWallMs } from '../../base/time/cautious-time.ts';
import { runOutside } from './async-context.ts';

/**
 * The real timer functions of Node.js. A test runner may replace the global ones with fake timers. The clock then sets
 * both a real and a fake timer, and the first to fire wins. A test can thus advance past a deadline, and `stop()` still
 * completes if the fake time never advances.
 */
let realTimers = { ...timers };
/** The real `setTimeout`, or `undefined` if a test had replaced it before this file was loaded. */
const realSetTimeout = isReal(realTimers.setTimeout) ? realTimers.setTimeout : undefined;
const realPerformanceNow: unknown = Reflect.get(ownPerformance, 'now');
const readRealNow = ownPerformance.now.bind(ownPerformance);

/** Whether a timer function is Node's own. Only those have a getter for `promisify.custom`. */
function isReal(timerFunction: object): boolean {
  return Object.getOwnPropertyDescriptor(timerFunction, promisify.custom)?.get !== undefined;
}

/**
 * Returns the real timers. `node:test` also mocks the `timers` module, so the functions that were captured when this
 * file was loaded may be fake. In that case they are captured again, because the test may have restored them since.
 */
function findRealTimers(): typeof realTimers {
  if (!isReal(realTimers.setTimeout) || !isReal(realTimers.setImmediate)) realTimers = { ...timers };
  return realTimers;
}

/**
 * A test's fake `performance.now` starts at 0 and does not advance by itself, but the clock must never go back.
 * `offsetMs` is therefore added to it. It starts as the difference to the real time, and grows when a real timer fires
 * before its fake one. It is in whole milliseconds, so that delays stay exact. The offset is computed again when
 * another fake `setTimeout` is installed.
 */
let fakeOffset: { readonly setTimeout: unknown; offsetMs: number } | undefined;

function getFakeOffset(): { offsetMs: number } {
  if (fakeOffset?.setTimeout !== setTimeout) {
    fakeOffset = { setTimeout, offsetMs: isTimeFake() ? Math.ceil(readRealNow() - performance.now()) : 0 };
  }
  return fakeOffset;
}

function isTimeFake(): boolean {
  return setTimeout !== findRealTimers().setTimeout && Reflect.get(performance, 'now') !== realPerformanceNow;
}

let hasSeenFakeDate = false;
let checkedDateNow: unknown;

/**
 * Whether a test has ever replaced `Date.now`. The result stays true, because restoring the real date makes the time
 * jump too.
 */
export function wasDateFake(): boolean {
  const dateNow: unknown = Reflect.get(Date, 'now');
  if (dateNow !== checkedDateNow) hasSeenFakeDate ||= !String(dateNow).includes('[native code]');
  checkedDateNow = dateNow;
  return hasSeenFakeDate;
}

function readNow(): number {
  return setTimeout === realTimers.setTimeout ? performance.now() : getFakeOffset().offsetMs + performance.now();
}

/** Used to schedule microtasks. A test runner may replace `queueMicrotask`, but not promise callbacks. */
const resolvedPromise = Promise.resolve();

/**
 * The real clock. Its timers do not keep the process alive. A turn ends in the check phase of Node's event loop
 * (`setImmediate`), after the pending I/O has been handled.
 */
export class NodeClock implements Clock {
  /** Callbacks that are queued for the end of the turn. */
  #callbacks: (() => void)[] = [];
  /** True from scheduling `#endTurn` until it has finished. */
  #isScheduled = false;

  now(): MonotonicMs {
    return toMonotonicMs(readNow());
  }

  /** The system time, corrected if the node has found that the machine's clock is wrong. */
  wallMs(): WallMs {
    return machineToWallMs(this, Date.now());
  }

  machineMs(): WallMs {
    return toWallMs(Date.now());
  }

  busyMs(): number {
    return ownPerformance.eventLoopUtilization().active;
  }

  cpuMs(): number {
    const { user, system } = process.cpuUsage();
    return (user + system) / 1000;
  }

  setTimer(at: MonotonicMs, fire: () => void): CancelTimer {
    return new Timer(at, fire, false).cancel;
  }

  setSharedTimer(at: MonotonicMs, fire: () => void): CancelTimer {
    return runOutside(() => this.setTimer(at, fire));
  }

  /**
   * True if the timers are real, so that a timer that is no longer needed may be left to expire instead of being
   * cancelled.
   */
  mayLeaveTimer(): boolean {
    return setTimeout === realSetTimeout;
  }

  afterTurn(run: () => void): void {
    this.#callbacks.push(run);
    this.#scheduleEndOfTurn();
  }

  /**
   * Like `afterTurn`, but runs the callback in a microtask if nothing else is waiting for the end of the turn by then.
   */
  afterTurnOrSooner(run: () => void): void {
    if (this.#callbacks.push(run) === 1 && !this.#isScheduled) void resolvedPromise.then(this.#runInMicrotask);
  }

  /**
   * Schedules `#endTurn`, in an empty async context: the callbacks of a turn serve many requests, and must not inherit
   * the context of the first.
   */
  #scheduleEndOfTurn(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    runOutside(this.#setImmediate);
  }

  /** Schedules `#endTurn`. If `setImmediate` is fake, the real one is used too, because the fake may never fire. */
  readonly #setImmediate = (): void => {
    setImmediate(this.#endTurn);
    if (setImmediate !== realTimers.setImmediate) findRealTimers().setImmediate(this.#endTurn);
  };

  readonly #runInMicrotask = (): void => {
    if (this.#isScheduled) return;
    try {
      runOutside(this.#runAll);
    } finally {
      if (this.#callbacks.length > 0) this.#scheduleEndOfTurn();
    }
  };

  /**
   * Drains the queue twice, because a callback often queues a second one. For example, the bus writes its batched
   * events to a connection in the first pass, and the connection sends them in the second. Callbacks queued after that
   * wait for the next turn, so that they cannot starve I/O.
   */
  readonly #endTurn = (): void => {
    try {
      this.#runAll();
      if (this.#callbacks.length > 0) this.#runAll();
    } finally {
      this.#isScheduled = false;
      if (this.#callbacks.length > 0) this.#scheduleEndOfTurn();
    }
  };

  readonly #runAll = (): void => {
    const callbacks = this.#callbacks;
    this.#callbacks = [];
    let done = 0;
    try {
      for (const run of callbacks) {
        done += 1;
        run();
      }
    } finally {
      // If a callback threw, requeue the callbacks after it.
      if (done < callbacks.length) this.#callbacks = [...callbacks.slice(done), ...this.#callbacks];
    }
  };
}

/**
 * Wraps a clock so that its timers keep the process alive. Used for a caller's deadlines: a program that awaits a
 * response must not exit before it gets the response or an error.
 */
export function withProcessKeptAlive(clock: NodeClock): Clock {
  return {
    now: () => clock.now(),
    wallMs: () => clock.wallMs(),
    setTimer: (at, fire) => new Timer(at, fire, true).cancel,
    afterTurn: (run) => clock.afterTurn(run),
  };
}

/** The longest delay that `setTimeout` supports. A longer one would fire immediately. */
const delayMaxMs = 0x7fff_ffff;

class Timer {
  readonly #at: number;
  readonly #fire: () => void;
  readonly #holdsProcess: boolean;
  #timeout: NodeJS.Timeout;
  #cancelFake: CancelTimer | undefined;

  constructor(at: number, fire: () => void, holdsProcess: boolean) {
    this.#at = at;
    this.#fire = fire;
    this.#holdsProcess = holdsProcess;
    this.#timeout = this.#start();
  }

  readonly cancel = (): void => {
    realTimers.clearTimeout(this.#timeout);
    this.#cancelFake?.();
  };

  #start(): NodeJS.Timeout {
    const delayMs = Math.min(Math.max(Math.ceil(this.#at - readNow()), 0), delayMaxMs);
    const timeout = setTimeout === realTimers.setTimeout ? setTimeout(this.#expire, delayMs) : this.#startBoth(delayMs);
    return this.#holdsProcess ? timeout : timeout.unref();
  }

  /**
   * Starts both a fake and a real timer, and returns the real one. The first to fire cancels the other. If the real one
   * wins, the clock's offset is advanced to the deadline.
   */
  #startBoth(delayMs: number): NodeJS.Timeout {
    const installedSetTimeout = setTimeout;
    // The global function may turn out to be real, if it was the captured one that was fake.
    if (installedSetTimeout === findRealTimers().setTimeout) return installedSetTimeout(this.#expire, delayMs);
    let isWaiting = true;
    const fake = installedSetTimeout(() => {
      if (!isWaiting) return;
      isWaiting = false;
      realTimers.clearTimeout(timeout);
      this.#expire();
    }, delayMs);
    if (!this.#holdsProcess) fake.unref();
    this.#cancelFake = () => {
      // A fake timer can be cleared only while the fake implementation that created it is installed.
      if (isWaiting && setTimeout === installedSetTimeout) clearTimeout(fake);
      isWaiting = false;
    };
    const timeout = realTimers.setTimeout(() => {
      this.cancel();
      const behindMs = Math.ceil(this.#at - readNow());
      if (behindMs > 0 && isTimeFake()) getFakeOffset().offsetMs += behindMs;
      this.#expire();
    }, delayMs);
    return timeout;
  }

  readonly #expire = (): void => {
    // Restart if the time is not due yet: Node.js rounds to whole milliseconds and may fire early, and a delay above
    // `delayMaxMs` takes several timers.
    if (readNow() < this.#at) this.#timeout = this.#start();
    else this.#fire();
  };
}
