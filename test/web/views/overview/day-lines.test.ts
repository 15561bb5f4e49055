import assert from 'node:assert/strict';
import { countMinutes, findRange, findAxisMax, toDayLine, toRuns } from '../../../../web/views/overview/day-lines.ts';

describe('the lines of the Overview', () => {
  const columns = { bridges: [null, 1, null, 0, null], edges: [null, 2, null, 0, 5] };

  it('have a gap for one missing minute, and for a sum with a missing part', () => {
    const line = toDayLine(columns, ['bridges', 'edges'], 4);
    assert.deepEqual(line, [3, undefined, 0, undefined]);
    assert.deepEqual(
      toRuns([...line, undefined]).map(({ from, to, isGap }) => `${from}-${to} ${isGap}`),
      ['0-1 false', '1-2 true', '2-3 false', '3-5 true'],
    );
    assert.deepEqual([findRange(line), findRange([undefined])], [[0, 3], undefined]);
  });

  it('begin with the first value', () => {
    assert.deepEqual([columns, { edges: [null] }, {}].map(countMinutes), [4, 0, 0]);
  });

  it('stay below a rounded axis maximum', () => {
    assert.deepEqual([0, 1, 4, 99, 100_000].map(findAxisMax), [2, 2, 6, 120, 200_000]);
  });
});
