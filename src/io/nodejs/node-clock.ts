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
} from '../../base/clock.js';
import { machineToWallMs } from '../../base/time/cautious-time.js';
import { runOutside } from './async-context.js';

/**
 * The timers of Node.js itself. A test runner may replace the global ones. The clock then sets both kinds, and the first one wins: a test can
 * advance a deadline, and `stop()` ends although nobody advances anything.
 */
let real = { ...timers };
/** `undefined` if a test had replaced it before this file was loaded. */
const realSetTimeout = isReal(real.setTimeout) ? real.setTimeout : undefined;
const realNow: unknown = Reflect.get(ownPerformance, 'now');
const readRealNow = ownPerformance.now.bind(ownPerformance);

/** Only the functions of Node.js have a getter for their promise form. */
function isReal(set: object): boolean {
  return Object.getOwnPropertyDescriptor(set, promisify.custom)?.get !== undefined;
}

/** `node:test` replaces the module too, maybe before this file was loaded. */
function findRealTimers(): typeof real {
  if (!isReal(real.setTimeout) || !isReal(real.setImmediate)) real = { ...timers };
  return real;
}

/** How far the clock is ahead of a fake `performance.now`, which begins at 0 and stands still. Whole milliseconds, so that a delay stays exact. */
let fakeTime: { readonly setTimeout: unknown; aheadMs: number } | undefined;

function findFakeTime(): { aheadMs: number } {
  if (fakeTime?.setTimeout !== setTimeout) {
    fakeTime = { setTimeout, aheadMs: isTimeFake() ? Math.ceil(readRealNow() - performance.now()) : 0 };
  }
  return fakeTime;
}

function isTimeFake(): boolean {
  return setTimeout !== findRealTimers().setTimeout && Reflect.get(performance, 'now') !== realNow;
}

let hasSeenFakeDate = false;
let checkedDateNow: unknown;

/** True once a test has replaced `Date.now`. It stays so, because the return to the real date is a jump too. */
export function wasDateFake(): boolean {
  const dateNow: unknown = Reflect.get(Date, 'now');
  if (dateNow !== checkedDateNow) hasSeenFakeDate ||= !String(dateNow).includes('[native code]');
  checkedDateNow = dateNow;
  return hasSeenFakeDate;
}

function readNow(): number {
  return setTimeout === real.setTimeout ? performance.now() : findFakeTime().aheadMs + performance.now();
}

/** A test runner may replace `queueMicrotask`, but not the callbacks of a promise. */
const settled = Promise.resolve();

/**
 * The clock of this machine. Its timers do not keep the process alive. The end of a turn is the check phase of Node's event loop, after the
 * packets that have already arrived.
 */
export class NodeClock implements Clock {
  #runs: (() => void)[] = [];
  #isPlanned = false;

  now(): MonotonicMs {
    return toMonotonicMs(readNow());
  }

  wallMs(): WallMs {
    return machineToWallMs(this, Date.now());
  }

  machineMs(): WallMs {
    return toWallMs(Date.now());
  }

  busyMs(): number {
    return ownPerformance.eventLoopUtilization().active;
  }

  setTimer(at: MonotonicMs, fire: () => void): CancelTimer {
    return new Timer(at, fire, false).cancel;
  }

  setSharedTimer(at: MonotonicMs, fire: () => void): CancelTimer {
    return runOutside(() => this.setTimer(at, fire));
  }

  mayLeaveTimer(): boolean {
    return setTimeout === realSetTimeout;
  }

  afterTurn(run: () => void): void {
    this.#runs.push(run);
    this.#plan();
  }

  afterTurnOrSooner(run: () => void): void {
    if (this.#runs.push(run) === 1 && !this.#isPlanned) void settled.then(this.#endEarly);
  }

  /** The runs of a turn serve many requests, so they must not inherit the context of the first one. */
  #plan(): void {
    if (this.#isPlanned) return;
    this.#isPlanned = true;
    runOutside(this.#setImmediate);
  }

  readonly #setImmediate = (): void => {
    setImmediate(this.#endTurn);
    if (setImmediate !== real.setImmediate) findRealTimers().setImmediate(this.#endTurn);
  };

  readonly #endEarly = (): void => {
    if (this.#isPlanned) return;
    try {
      runOutside(this.#runAll);
    } finally {
      if (this.#runs.length > 0) this.#plan();
    }
  };

  /**
   * Runs twice, so that a link still sends in this turn what a lane has written in it. Anything after that waits for the next turn, so that
   * the loop always gets to read its packets.
   */
  readonly #endTurn = (): void => {
    try {
      this.#runAll();
      if (this.#runs.length > 0) this.#runAll();
    } finally {
      this.#isPlanned = false;
      if (this.#runs.length > 0) this.#plan();
    }
  };

  readonly #runAll = (): void => {
    const runs = this.#runs;
    this.#runs = [];
    let done = 0;
    try {
      for (const run of runs) {
        done += 1;
        run();
      }
    } finally {
      // The runs after one that threw still come.
      if (done < runs.length) this.#runs = [...runs.slice(done), ...this.#runs];
    }
  };
}

/**
 * The same clock with timers that keep the process alive. It is for deadlines of a caller: a program that awaits an answer must not end
 * before it has the answer or an error.
 */
export function holdProcess(clock: NodeClock): Clock {
  return {
    now: () => clock.now(),
    wallMs: () => clock.wallMs(),
    setTimer: (at, fire) => new Timer(at, fire, true).cancel,
    afterTurn: (run) => clock.afterTurn(run),
  };
}

/** The longest delay of a timer in Node. A longer one would fire at once. */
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
    real.clearTimeout(this.#timeout);
    this.#cancelFake?.();
  };

  #start(): NodeJS.Timeout {
    const delayMs = Math.min(Math.max(Math.ceil(this.#at - readNow()), 0), delayMaxMs);
    const timeout = setTimeout === real.setTimeout ? setTimeout(this.#expire, delayMs) : this.#startBoth(delayMs);
    return this.#holdsProcess ? timeout : timeout.unref();
  }

  /** Returns the real timer. */
  #startBoth(delayMs: number): NodeJS.Timeout {
    const setFake = setTimeout;
    if (setFake === findRealTimers().setTimeout) return setFake(this.#expire, delayMs);
    let isWaiting = true;
    const fake = setFake(() => {
      if (!isWaiting) return;
      isWaiting = false;
      real.clearTimeout(timeout);
      this.#expire();
    }, delayMs);
    if (!this.#holdsProcess) fake.unref();
    this.#cancelFake = () => {
      // Only the fakes that have set a timer can clear it.
      if (isWaiting && setTimeout === setFake) clearTimeout(fake);
      isWaiting = false;
    };
    const timeout = real.setTimeout(() => {
      this.cancel();
      const behindMs = Math.ceil(this.#at - readNow());
      if (behindMs > 0 && isTimeFake()) findFakeTime().aheadMs += behindMs;
      this.#expire();
    }, delayMs);
    return timeout;
  }

  readonly #expire = (): void => {
    // Node rounds to whole milliseconds and may fire early; and a delay above the longest one takes several timers.
    if (readNow() < this.#at) this.#timeout = this.#start();
    else this.#fire();
  };
}
