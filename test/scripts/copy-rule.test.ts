import assert from 'node:assert/strict';
import { copyRule } from '../../scripts/tidy/copy-rule.ts';
import { parseSource } from '../../scripts/tidy/source.ts';

describe('the rule against duplicated code', () => {
  it('finds a hand-written exponential backoff', () => {
    for (const text of [
      'pauseMs = Math.min(Math.max(2 * this.#pauseMs, firstMs), lastMs);',
      'pauseMs = Math.min(lastMs, Math.max(firstMs, pauseMs * 2));',
    ]) {
      assert.match(copyRule(parseSource('src/host/x.ts', text)).join(), /take retryDelayMs/);
    }
  });

  it('finds a fraction of the heap limit that is computed outside the central table', () => {
    for (const text of [
      'bytes = heapLimitBytes / 8;',
      'bytes = 0.25 * readHeapLimit();',
      'bytes = this.#limitBytes * share;',
      'bytes = (readHeap?.().limitBytes ?? Infinity) / 16;',
    ]) {
      assert.match(copyRule(parseSource('src/host/x.ts', text)).join(), /take shareOfHeap/, text);
      assert.deepEqual(copyRule(parseSource('src/base/heap-table.ts', text)), []);
    }
    const right =
      "all = [liveBytes / limitBytes, memory.limitBytes * share, shareOfHeap('jobRuns', limitBytes) / 125];";
    assert.deepEqual(copyRule(parseSource('src/host/x.ts', right)), []);
  });
});
