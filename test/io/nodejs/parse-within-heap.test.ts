import assert from 'node:assert/strict';
import { parseWithinHeap } from '../../../src/io/nodejs/parse-within-heap.ts';

const smallHeapBytes = 256 * 1024 * 1024;

describe('JSON in a payload that a rule or a bridge reads', () => {
  it('is refused if the parsed value would take an eighth of the heap', () => {
    for (const text of [
      `[${'{},'.repeat(450_000)}0]`,
      `[${'0,'.repeat(2_200_000)}0]`,
      `{${'"":0,'.repeat(550_000)}"":0}`,
    ]) {
      assert.throws(() => parseWithinHeap(text, smallHeapBytes), { code: 'too-large' });
    }
  });

  it('may have any characters in its strings, and more elements with a larger heap', () => {
    const text = `"${'{},'.repeat(450_000)}`;
    assert.equal(parseWithinHeap(JSON.stringify(text), smallHeapBytes), text);
    assert.deepEqual(parseWithinHeap(`{${'"":0,'.repeat(550_000)}"":1}`, 2 * smallHeapBytes), { '': 1 });
  });
});
