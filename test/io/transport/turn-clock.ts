import assert from 'node:assert/strict';
import { type Clock, type MonotonicMs, toMonotonicMs, toWallMs } from '../../../src/base/clock.ts';

/** A clock whose turns the test controls. */
export class TurnClock implements Clock {
  #nowMs = 1000;
  #runs: (() => void)[] = [];

  /** Functions to call at the end of this turn. */
  get planned(): number {
    return this.#runs.length;
  }

  now(): MonotonicMs {
    return toMonotonicMs(this.#nowMs);
  }

  wallMs(): ReturnType<Clock['wallMs']> {
    return toWallMs(this.#nowMs);
  }

  setTimer(): () => void {
    throw new Error('it needs no timer');
  }

  afterTurn(run: () => void): void {
    this.#runs.push(run);
  }

  /** Lets time pass inside a turn. */
  pass(ms: number): void {
    this.#nowMs += ms;
  }

  /** Some time passes and the turn ends; false when nothing kept the loop awake for it. */
  turn(passedMs: number): boolean {
    const runs = this.#runs;
    this.#runs = [];
    this.#nowMs += passedMs;
    for (const run of runs) run();
    return runs.length > 0;
  }

  turnsUntilAsleep(turnMs: number): number {
    let turns = 0;
    for (;;) {
      if (!this.turn(turnMs)) return turns;
      turns += 1;
      assert.ok(turns < 1000, 'it sleeps at last');
    }
  }
}
