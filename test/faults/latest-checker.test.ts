import assert from 'node:assert/strict';
import { History, type Outcome } from './history.ts';
import { listHeld } from './latest-checker.ts';

const confirmed: Outcome = { result: 'confirmed' };

/** The first meter has sent 1 (hot), 2 (cool) and 3 (hot). */
function check(outcomes: readonly Outcome[], id: number, temperature: number, hasAlarm: boolean): readonly string[] {
  const history = new History({ isAtLeastOnce: true });
  for (const outcome of outcomes) history.end(history.begin(), outcome);
  return history.check(listHeld([{ properties: { id, temperature }, hasAlarm }], history.lastId));
}

describe('the checker of latest values and alarms', () => {
  it('requires those of the newest acknowledged report', () => {
    const all = [confirmed, confirmed, confirmed];
    assert.deepEqual(check(all, 3, 90, true), []);
    assert.deepEqual(check(all, 2, 20, true), ['3 was confirmed and is lost']);
    assert.deepEqual(check(all, 3, 90, false), ['3 has no alarm']);
    assert.deepEqual(check([confirmed, confirmed], 2, 20, true), ['2 has no end of its alarm']);
    assert.match(check(all, 3, 20, true).join(), /3 has no latest values of one report/);
  });

  it('accepts a newer report with an unknown outcome, but not a refused one', () => {
    const open = [confirmed, confirmed, { result: 'unknown', error: 'late' } as const];
    assert.deepEqual([check(open, 3, 90, false), check(open, 2, 20, true)], [[], []]);
    const refused = { result: 'refused', error: 'no' } as const;
    assert.deepEqual(check([confirmed, refused, confirmed], 3, 90, true), []);
    assert.deepEqual(check([confirmed, refused], 2, 20, true), ['2 is there, but was refused: no']);
  });
});
