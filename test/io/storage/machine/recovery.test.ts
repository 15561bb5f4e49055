import assert from 'node:assert/strict';
import { findLogEnd } from '../../../../src/io/storage/machine/recovery.ts';

describe('the end of a log whose records build on each other', () => {
  it('is truncated at a gap that extends beyond what was synced', () => {
    const end = {
      first: 1,
      limit: Infinity,
      next: 10,
      hasRecords: true,
      generation: 1,
      term: 0,
      timeMs: 0,
      trailingBytes: 0,
    };
    const gaps = [{ first: 3, next: 8 }];
    assert.deepEqual(
      [2, 5, 8].map((synced) => findLogEnd([{ ...end, gaps, synced }], true).next),
      [3, 5, 10],
    );
  });
});
