import assert from 'node:assert/strict';
import { finishNow } from '../../../../src/base/time/slices.ts';
import { listRowsInSlices } from '../../../../src/features/history/query/result-rows.ts';

describe('history: the rows of a large result', () => {
  it('are listed completely, in slices', () => {
    const timesMs = Array.from({ length: 10_000 }, (_, at) => at);
    const answer = { timesMs, series: [{ group: 'g', property: 'p', values: { max: timesMs } }], completeUntilMs: 0 };
    assert.equal([...listRowsInSlices(answer)].length, 2);
    const rows = finishNow(listRowsInSlices(answer));
    assert.deepEqual([rows.length, rows.at(-1)], [10_000, { timeMs: 9999, group: 'g', property: 'p', max: 9999 }]);
  });
});
