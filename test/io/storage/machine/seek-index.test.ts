import assert from 'node:assert/strict';
import { segmentStart } from '../../../../src/io/storage/machine/layout.ts';
import { SeekIndex } from '../../../../src/io/storage/machine/seek-index.ts';

describe('the index of a segment', () => {
  it('keeps scans short in a small segment, and stays small in a full one', () => {
    const [batchBytes, batches] = [1024, 65_536];
    const placeOf = (sequence: number): number => segmentStart + sequence * batchBytes;
    const index = new SeekIndex();
    for (let sequence = 0; sequence < batches; sequence += 1) index.record(sequence, placeOf(sequence));
    const starts = new Set<number>();
    for (let sequence = 0; sequence < batches; sequence += 1) {
      const start = index.find(sequence)?.at ?? segmentStart;
      const end = index.findEnd(sequence) ?? placeOf(batches);
      assert.ok(start <= placeOf(sequence) && placeOf(sequence + 1) <= end);
      assert.ok(end - start <= (sequence < 100 ? 4 : 128) * 1024);
      starts.add(start);
    }
    assert.ok(starts.size < 750);
  });
});
