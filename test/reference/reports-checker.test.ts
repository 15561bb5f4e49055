import assert from 'node:assert/strict';
import { findMissing, findReports } from './reports-checker.ts';

describe('the checker of acknowledged reports', () => {
  const [first, second] = [0, 1].map((n) => ({ id: 'm1', n }));
  const expected = findReports([first, second]);

  it('accepts wrapped, repeated and reordered reports', () => {
    const arrived = findReports([{ value: { properties: second } }, { alarms: [{ id: 'x', value: first }, first] }]);
    assert.deepEqual(findMissing(expected, arrived), []);
  });

  it('detects a missing report, although another device has sent the same number', () => {
    assert.deepEqual(findMissing(expected, findReports([first, { id: 'm2', n: 1 }, null])), ['m1/1']);
  });
});
