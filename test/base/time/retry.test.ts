import assert from 'node:assert/strict';
import { CancelSource } from '../../../src/base/cancel.ts';
import { ClusterError } from '../../../src/base/errors.ts';
import { retry, retryPauseMs, type RetryPlan, retryWhile } from '../../../src/base/time/retry.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

describe('retry', () => {
  const pace = { budget: 'test', pause: 100 };
  const [away, full] = [new ClusterError('unavailable', 'away'), new ClusterError('overloaded', 'full')];
  let clock: Simulator;
  beforeEach(() => void (clock = new Simulator({ seed: 1 })));

  /** The times of all attempts of work that always fails. */
  async function timeAttempts(error: Error, own: Partial<RetryPlan> = {}): Promise<number[]> {
    const startMs = clock.now();
    const times: number[] = [];
    const ended = retry(clock, { ...pace, isIdempotent: false, untilMs: startMs + 3000, ...own }, () => {
      times.push(clock.now() - startMs);
      return Promise.reject(error);
    });
    await clock.settle(assert.rejects(ended, error), 10_000);
    return times;
  }

  function exhaustBudget(): void {
    for (let count = 0; count < 5000; count += 1) retryPauseMs(clock, pace, full);
  }

  it('retries work that was not executed, with jitter, and makes a last attempt at the deadline', async () => {
    for (const error of [away, full, new ClusterError('deadline-exceeded', '', { ran: false })]) {
      const times = await timeAttempts(error);
      const pauses = times.slice(1, -1).map((ms, index) => ms - (times[index] ?? 0));
      assert.ok(pauses.every((ms) => ms >= 50 && ms <= 100) && new Set(pauses).size > 10, pauses.join());
      assert.equal(times.at(-1), 3000);
    }
  });

  it('retries only idempotent work after an unknown outcome', async () => {
    for (const error of [
      new ClusterError('link-lost', ''),
      new ClusterError('deadline-exceeded', ''),
      new ClusterError('unavailable', '', { ran: true }),
      new ClusterError('stopped', '', { node: 'b' }),
    ]) {
      assert.deepEqual(await timeAttempts(error), [0]);
      assert.equal((await timeAttempts(error, { isIdempotent: true })).at(-1), 3000);
    }
  });

  it('does not retry after a permanent error', async () => {
    for (const error of [
      new Error('a bug'),
      new ClusterError('too-large', ''),
      new ClusterError('stopped', '', { ran: false }),
    ]) {
      assert.deepEqual(await timeAttempts(error, { isIdempotent: true }), [0]);
    }
  });

  it('slows down when its budget is exhausted, but keeps trying until the deadline', async () => {
    exhaustBudget();
    const [, secondMs = 0, ...rest] = await timeAttempts(full);
    assert.ok(secondMs >= 550 && secondMs <= 1100, String(secondMs));
    assert.equal(rest.at(-1), 3000);
  });

  it('delays neither a failover nor other work when a budget is empty', () => {
    exhaustBudget();
    assert.ok(retryPauseMs(clock, pace, away) <= 100);
    assert.ok(retryPauseMs(clock, { ...pace, budget: 'other' }, full) <= 100);
  });

  it('retries background work after any error, until it succeeds', async () => {
    const work = (attempt: number) => (attempt < 3 ? Promise.reject(new Error('no')) : Promise.resolve(attempt));
    assert.equal(await clock.settle(retryWhile(clock, { ...pace, isWanted: () => true }, work), 1000), 3);
  });

  it('cancels background work during a backoff', async () => {
    const end = new CancelSource();
    const plan = { ...pace, isWanted: () => !end.cancelled, wake: (done: () => void) => end.listen(done) };
    const ended = retryWhile<string>(clock, plan, () => Promise.reject(away));
    await clock.runAsync(10);
    end.cancel();
    assert.equal(await ended, undefined);
  });
});
