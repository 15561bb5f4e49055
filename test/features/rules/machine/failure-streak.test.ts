import assert from 'node:assert/strict';
import { FailureStreak } from '../../../../src/features/rules/machine/failure-streak.ts';

/** `count` tries, one in each second, of which every `nth` fails. */
function runTries(run: FailureStreak, from: number, count: number, nth: number): boolean {
  for (let tries = from + 1; tries <= from + count; tries += 1) if (tries % nth === 0) run.add(tries, tries * 1000);
  return run.isFailing(from + count, (from + count) * 1000);
}

describe('a failure streak', () => {
  it('needs three failures, and about half of the attempts to fail', () => {
    const verdicts = [
      [2, 1],
      [3, 1],
      [100, 2],
      [100, 10],
    ].map(([count = 0, nth = 0]) => runTries(new FailureStreak(), 0, count, nth));
    assert.deepEqual(verdicts, [false, true, true, false]);
  });

  it('ends after an hour without an attempt, and resumes if the next one fails', () => {
    const run = new FailureStreak();
    runTries(run, 0, 3, 1);
    assert.deepEqual([run.isFailing(3, 3_602_999), run.isFailing(3, 3_603_000)], [true, false]);
    run.add(4, 1e9);
    assert.equal(run.isFailing(4, 1e9), true);
  });

  it('lasts while there are no attempts, and ends after a minute with only successes', () => {
    const run = new FailureStreak();
    runTries(run, 0, 500, 1);
    assert.deepEqual(
      [run.isFailing(500, 1e6), run.isFailing(503, 559_000), run.isFailing(503, 560_000)],
      [true, true, false],
    );
  });

  it('is hidden once the last attempt has succeeded, and resumes at the next failure', () => {
    const run = new FailureStreak();
    runTries(run, 0, 5, 1);
    assert.deepEqual([run.isFailing(6, 64_999), run.isFailing(6, 65_000)], [true, false]);
    run.add(7, 70_000);
    assert.equal(run.isFailing(7, 70_000), true);
  });

  it('ends after a long outage, although occasional attempts still fail', () => {
    const run = new FailureStreak();
    assert.deepEqual([runTries(run, 0, 100_000, 1), runTries(run, 100_000, 2000, 20)], [true, false]);
  });
});
