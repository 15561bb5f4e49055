import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { after, type CancelTimer, type MonotonicMs } from '../../../src/base/clock.ts';
import { Listeners } from '../../../src/base/listeners.ts';
import { endsInTime, nextTurn, sleep, waitFor, waitUntil, within } from '../../../src/base/time/waiting.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

/** Knows the timers that have neither fired nor been cancelled. */
class CountingClock extends Simulator {
  readonly timers = new Set<object>();

  override setTimer(at: MonotonicMs, fire: () => void): CancelTimer {
    const timer = {};
    this.timers.add(timer);
    const cancel = super.setTimer(at, () => {
      this.timers.delete(timer);
      fire();
    });
    return () => {
      this.timers.delete(timer);
      cancel();
    };
  }
}

describe('waiting', () => {
  let clock: CountingClock;
  let start: number;
  const never = new Promise<never>(() => undefined);
  const at = (delayMs: number, run: () => void): void => void clock.setTimer(after(clock.now(), delayMs), run);
  /** The result, the time that it took, and the timers that are left. */
  const outcome = (work: Promise<unknown>): Promise<unknown[]> =>
    clock.settle(
      work.then((result) => [result, clock.now() - start, clock.timers.size]),
      10_000,
    );

  beforeEach(() => {
    clock = new CountingClock({ seed: 1 });
    start = clock.now();
  });

  it('sleeps for a time, or until the next turn', async () => {
    assert.deepEqual(await outcome(nextTurn(clock)), [undefined, 0, 0]);
    assert.deepEqual(await outcome(sleep(clock, 250)), [undefined, 250, 0]);
  });

  it('passes on a result that arrives before the timeout, and leaves no timer', async () => {
    assert.deepEqual(
      await outcome(
        within(
          clock,
          100,
          sleep(clock, 40).then(() => 'a'),
        ),
      ),
      ['a', 40, 0],
    );
    await assert.rejects(within(clock, 100, Promise.reject(new Error('own'))), /own/);
    await assert.rejects(endsInTime(clock, 100, Promise.reject(new Error('own'))), /own/);
    assert.equal(clock.timers.size, 0);
  });

  it('names the operation that timed out', async () => {
    await assert.rejects(outcome(within(clock, 100, never, 'no connection')), {
      code: 'deadline-exceeded',
      message: /no connection within 100 ms/,
    });
    await assert.rejects(outcome(within(clock, 100, never, () => new RangeError('late'))), RangeError);
  });

  it('reports whether work finished in time, and handles its later rejection', async () => {
    assert.deepEqual(await outcome(endsInTime(clock, 100, sleep(clock, 40))), [true, 40, 0]);
    const failing = sleep(clock, 200).then(() => Promise.reject(new Error('later')));
    assert.deepEqual(await outcome(endsInTime(clock, 100, failing)), [false, 140, 1]);
    await clock.runAsync(200);
  });

  it('ends at the first event or at the deadline, and stops listening to every source', async () => {
    const times = fc.array(
      fc.integer({ min: 1, max: 200 }).filter((ms) => ms !== 100),
      { maxLength: 4 },
    );
    await fc.assert(
      fc.property(times, async (eventsMs) => {
        clock = new CountingClock({ seed: 1 });
        const sources = eventsMs.map((eventMs) => {
          const source = new Listeners<void>();
          at(eventMs, () => source.tell());
          return source;
        });
        const listens = sources.map((source) => (done: () => void) => source.add(done));
        const [hasHappened, tookMs] = await outcome(waitFor(clock, 100, ...listens));
        assert.deepEqual([hasHappened, tookMs], [Math.min(...eventsMs) < 100, Math.min(100, ...eventsMs)]);
        assert.ok(sources.every((source) => source.size === 0));
      }),
      { seed: 1 },
    );
  });

  it('stops listening to a source that fires synchronously', async () => {
    let ends = 0;
    const atOnce = (done: () => void): (() => void) => {
      done();
      return () => void (ends += 1);
    };
    assert.deepEqual([await outcome(waitFor(clock, 100, atOnce)), ends], [[true, 0, 0], 1]);
  });

  it('checks a condition immediately and on each change', async () => {
    const changes = new Listeners<void>();
    let count = 0;
    const until = (wanted: number): Promise<unknown[]> =>
      outcome(
        waitUntil(
          clock,
          100,
          () => count >= wanted,
          (look) => changes.add(look),
        ),
      );
    assert.deepEqual(await until(0), [true, 0, 0]);
    for (const delayMs of [10, 20]) at(delayMs, () => changes.tell(void (count += 1)));
    assert.deepEqual(await until(2), [true, 20, 0]);
    assert.deepEqual([await until(3), changes.size], [[false, 120, 0], 0]);
  });
});
