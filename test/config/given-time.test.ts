import assert from 'node:assert/strict';
import { findGivenMs } from '../../src/config/given-time.ts';
import type { Duration } from '../../src/config/units.ts';

describe('a duration option of a single call', () => {
  it('has a unit, or uses the name with the Ms suffix', () => {
    assert.deepEqual([findGivenMs('ttl', '5m', undefined), findGivenMs('ttl', undefined, 0.5)], [300_000, 0.5]);
    assert.equal(findGivenMs('ttl', undefined, undefined), undefined);
  });

  it('is rejected without a unit, or if given under both names', () => {
    for (const bare of [5, '5']) {
      assert.throws(() => findGivenMs('ttl', bare as unknown as Duration, undefined), /ttl: give a time with a unit/);
    }
    assert.throws(() => findGivenMs('ttl', '5m', 5), /ttl: give it only once/);
  });
});
