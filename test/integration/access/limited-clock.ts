import { setImmediate as nextTurn } from 'node:timers/promises';
import {
  after,
  type CancelTimer,
  type Clock,
  type MonotonicMs,
  toMonotonicMs,
  toWallMs,
  type WallMs,
} from '../../../src/base/clock.ts';
import { NodeClock } from '../../../src/io/nodejs/node-clock.ts';

interface Timer {
  readonly at: number;
  readonly fire: () => void;
  cancel: CancelTimer;
}

/** The turns of the event loop that sockets get before each step. On loopback, bytes arrive in the next one. */
const quietTurns = 50;
const stepMs = 50;

/**
 * A clock for nodes on real sockets. It follows the real one, but `allow` makes it a simulated one that stops after a given time. What needs a later
 * timer then never happens, however long a test waits, and a busy machine uses none of that time up.
 */
export class LimitedClock implements Clock {
  readonly #real = new NodeClock();
  readonly #timers = new Set<Timer>();
  #aheadMs = 0;
  /** The time, while it is simulated. */
  #heldAt: number | undefined;

  now(): MonotonicMs {
    return toMonotonicMs(this.#heldAt ?? this.#real.now() + this.#aheadMs);
  }

  wallMs(): WallMs {
    return toWallMs(Math.round(performance.timeOrigin + this.now()));
  }

  setTimer(at: MonotonicMs, fire: () => void): CancelTimer {
    const timer: Timer = { at, fire, cancel: () => undefined };
    this.#timers.add(timer);
    this.#plan(timer);
    return () => {
      this.#timers.delete(timer);
      timer.cancel();
    };
  }

  afterTurn(run: () => void): void {
    this.#real.afterTurn(run);
  }

  /** Runs `work`, during which at most `durationMs` pass. */
  async allow(durationMs: number, work: () => Promise<unknown>): Promise<void> {
    const start = this.now();
    this.#set(start);
    const done = new AbortController();
    const steps = this.#stepTo(after(start, durationMs), done.signal);
    try {
      await work();
    } finally {
      done.abort();
      await steps;
      this.#aheadMs = this.now() - this.#real.now();
      this.#set(undefined);
    }
  }

  /** Time stands still while a disk works. */
  async #stepTo(end: number, signal: AbortSignal): Promise<void> {
    for (let turns = 0; this.now() < end && !signal.aborted;) {
      await nextTurn();
      turns = process.getActiveResourcesInfo().some((name) => name.startsWith('FSReq')) ? 0 : turns + 1;
      if (turns > 0 && turns % quietTurns === 0) this.#set(Math.min(end, this.now() + stepMs));
    }
  }

  #set(heldAt: number | undefined): void {
    this.#heldAt = heldAt;
    for (const timer of [...this.#timers].toSorted((one, other) => one.at - other.at)) this.#plan(timer);
  }

  #plan(timer: Timer): void {
    timer.cancel();
    if (this.#heldAt !== undefined && timer.at > this.#heldAt) return;
    timer.cancel = this.#real.setTimer(toMonotonicMs(this.#heldAt === undefined ? timer.at - this.#aheadMs : 0), () => {
      this.#timers.delete(timer);
      timer.fire();
    });
  }
}
