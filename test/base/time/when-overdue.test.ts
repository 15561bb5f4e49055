import assert from 'node:assert/strict';
import { type Clock, toMonotonicMs, toWallMs } from '../../../src/base/clock.ts';
import { whenOverdue } from '../../../src/base/time/when-overdue.ts';

describe('the overdue check for a peer', () => {
  it('runs at its deadline, at the end of the turn', () => {
    const clock = new LateClock();
    let judged = 0;
    whenOverdue(clock, toMonotonicMs(1000), () => (judged += 1));
    clock.wake(1005);
    assert.equal(judged, 0);
    clock.endTurn();
    assert.equal(judged, 1);
  });

  it('is postponed by as long as this process was stalled', () => {
    const clock = new LateClock();
    let judged = 0;
    whenOverdue(clock, toMonotonicMs(1000), () => (judged += 1));
    clock.wake(4000);
    clock.endTurn();
    assert.deepEqual([judged, clock.timerAt], [0, 7000]);
    clock.wake(7001);
    clock.endTurn();
    assert.equal(judged, 1);
  });

  it('never runs once it is cancelled, at any moment', () => {
    for (const wakes of [[], [1000], [4000], [4000, 7000]]) {
      const clock = new LateClock();
      const cancel = whenOverdue(clock, toMonotonicMs(1000), () => assert.fail('judged'));
      for (const at of wakes) clock.wake(at);
      cancel();
      clock.endTurn();
      assert.equal(clock.timerAt, undefined);
    }
  });
});

/** A clock with one timer, which fires when the test says. */
class LateClock implements Clock {
  #nowMs = 0;
  #timer: { readonly at: number; readonly fire: () => void } | undefined;
  readonly #runs: (() => void)[] = [];

  get timerAt(): number | undefined {
    return this.#timer?.at;
  }

  now(): ReturnType<Clock['now']> {
    return toMonotonicMs(this.#nowMs);
  }

  wallMs(): ReturnType<Clock['wallMs']> {
    return toWallMs(this.#nowMs);
  }

  setTimer(at: number, fire: () => void): () => void {
    const timer = { at, fire };
    this.#timer = timer;
    return () => {
      if (this.#timer === timer) this.#timer = undefined;
    };
  }

  afterTurn(run: () => void): void {
    this.#runs.push(run);
  }

  wake(atMs: number): void {
    this.#nowMs = atMs;
    const timer = this.#timer;
    this.#timer = undefined;
    timer?.fire();
  }

  endTurn(): void {
    for (const run of this.#runs.splice(0)) run();
  }
}
