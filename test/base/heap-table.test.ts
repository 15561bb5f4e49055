import assert from 'node:assert/strict';
import { type HeapRow, heapTable, nearlyFullShare, shareOfHeap, urgentShare } from '../../src/base/heap-table.ts';

const rows: Readonly<Record<string, HeapRow>> = heapTable;
const sharesOf = (group: string): number[] =>
  Object.values(rows).flatMap((row) => ('group' in row && row.group === group ? [row.share] : []));
const sumOf = (group: string): number => sharesOf(group).reduce((sum, share) => sum + share, 0);

describe('the heap budget table', () => {
  it('keeps the resident shares below the first threshold of the guard, with room for any one burst', () => {
    assert.ok(sumOf('resident') < nearlyFullShare);
    assert.ok(sumOf('resident') + Math.max(...sharesOf('burst')) < urgentShare);
  });

  it('caps the sum of the burst shares', () => {
    assert.ok(sumOf('burst') <= 3 / 2);
  });

  it('lets no part take more than half of the row that contains it', () => {
    for (const [name, row] of Object.entries(rows)) {
      if ('within' in row) assert.ok(2 * row.share <= (rows[row.within]?.share ?? 0), name);
    }
  });

  it('keeps a share within its bounds, also for a heap of unknown size', () => {
    const mebibytes = [0, 1024, Infinity].map((heap) => shareOfHeap('historyUnflushed', heap * 2 ** 20) / 2 ** 20);
    assert.deepEqual(mebibytes, [4, 64, 256]);
    assert.equal(shareOfHeap('compiledRules', Infinity), Infinity);
  });
});
