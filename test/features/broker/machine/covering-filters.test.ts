import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { cover } from '../../../../src/features/broker/machine/slot/covering-filters.ts';

describe('the filters of a route', () => {
  it('stay unchanged if and only if one of them covers the new filter', async () => {
    const levels = fc.array(fc.constantFrom('', 'a', 'ab', '+'), { maxLength: 3 });
    const filters = fc.tuple(levels, fc.constantFrom('#', '+', 'a', '')).map(([first, last]) => [...first, last]);
    const property = fc.property(filters, filters, (wide, narrow) => {
      const fixed = wide.at(-1) === '#' ? wide.slice(0, -1) : wide;
      const fits = fixed.every((level, at) => level === narrow[at] || (level === '+' && (narrow[at] ?? '#') !== '#'));
      const known = [wide.join('/')];
      assert.equal(cover(known, narrow.join('/')) === known, fits && (fixed !== wide || narrow.length === wide.length));
    });
    await fc.assert(property, { seed: 1, numRuns: 2000 });
  });
});
