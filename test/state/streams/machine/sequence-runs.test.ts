import assert from 'node:assert/strict';
import { SequenceRuns } from '../../../../src/state/streams/machine/sequence-runs.ts';

describe('runs of sequences', () => {
  it('have the same sequences as a set, for any three ranges', () => {
    const sequences = [1, 2, 3, 4, 5, 6];
    const ranges = sequences.flatMap((first) => sequences.slice(first - 1).map((next) => ({ first, next })));
    for (const added of ranges.flatMap((a) => ranges.flatMap((b) => ranges.map((c) => [a, b, c])))) {
      const runs = new SequenceRuns();
      for (const range of added) runs.add(range);
      const missing = runs.listMissing({ first: 1, next: 7 });
      for (const sequence of sequences) {
        const contains = ({ first, next }: (typeof ranges)[number]): boolean => first <= sequence && sequence < next;
        assert.equal(runs.has(sequence), added.some(contains));
        assert.equal(missing.some(contains), !added.some(contains));
      }
    }
  });
});
