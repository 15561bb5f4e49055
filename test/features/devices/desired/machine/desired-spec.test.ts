import assert from 'node:assert/strict';
import {
  applyDesiredChange,
  isReached,
  emptySpec,
} from '../../../../../src/features/devices/desired/machine/desired-spec.ts';

describe('a desired state', () => {
  it('changes only the given values and their options, and gets a later timestamp even if the clock is behind', () => {
    const first = applyDesiredChange(emptySpec, { values: { a: 1, b: 2 }, tolerance: 0.5 }, 100);
    const second = applyDesiredChange(first, { values: { a: 1, c: 3 } }, 50);
    assert.deepEqual(second, { values: { a: 1, b: 2, c: 3 }, options: { b: { tolerance: 0.5 } }, changedMs: 101 });
    assert.equal(applyDesiredChange(second, { values: { c: 3, d: null }, confirm: 'report' }, 200), second);
    assert.deepEqual(applyDesiredChange(second, {}, 200), { values: {}, changedMs: 200 });
  });

  it('is reached by an equal value, by one within its tolerance, and by an object with extra fields', () => {
    const reached = [
      [16.55, 16.6, 0.05],
      [0.1, Math.fround(0.1)],
      [5, 5n],
      [{ a: [1, 'x'] }, { a: [1, 'x'], b: 2 }],
    ] as const;
    const missed = [
      [16.55, 16.6],
      [16_777_217, 16_777_216],
      [1, '1'],
      [0, null],
      [[1], [1, 2]],
      [{ a: 1 }, {}],
      [false, undefined],
    ] as const;
    for (const [wanted, reported, tolerance] of reached) assert.ok(isReached(wanted, reported, tolerance));
    for (const [wanted, reported] of missed) assert.ok(!isReached(wanted, reported));
  });
});
