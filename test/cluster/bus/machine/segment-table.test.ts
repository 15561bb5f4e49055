import assert from 'node:assert/strict';
import { hashText } from '../../../../src/base/hash.ts';
import { SeededRandom } from '../../../../src/base/random.ts';
import { SegmentTable } from '../../../../src/cluster/bus/machine/segment-table.ts';

describe('protocol/bus/segment-table', () => {
  it('matches a Map for any sequence of inserts and deletes', () => {
    const random = new SeededRandom(3);
    const table = new SegmentTable<number>();
    const expected = new Map<string, number>();
    const segments = Array.from({ length: 6000 }, (_, index) => drawSegment(random, index));
    for (let round = 0; round < 60_000; round += 1) {
      const segment = segments[random.below(segments.length)] ?? assert.fail();
      // Long enough to grow several times, then more goes than comes.
      if (random.below(3) < (round < 40_000 ? 2 : 1)) {
        table.set(segment, round);
        expected.set(segment, round);
      } else {
        table.delete(segment);
        expected.delete(segment);
      }
      const asked = segments[random.below(segments.length)] ?? assert.fail();
      assert.equal(table.get(asked), expected.get(asked), asked);
      assert.equal(table.get(`a/${asked}/b`, 2, 2 + asked.length), expected.get(asked), asked);
      assert.equal(table.size, expected.size);
    }
    assert.deepEqual(new Map(table), expected);
  });

  it('finds names that were chosen to collide', () => {
    // Of a thousand slots all of these want one of the first two.
    const names = Array.from({ length: 200_000 }, (_, index) => `d${index}`).filter((name) => hashText(name) < 2 ** 23);
    assert.ok(names.length > 200);
    const table = new SegmentTable<string>();
    for (const name of names) table.set(name, name);
    for (const name of names) assert.equal(table.get(name), name);
    assert.equal(table.get('d-1'), undefined);
    for (const name of names) table.delete(name);
    assert.equal(table.size, 0);
  });
});

/** Some are long, some beyond Latin-1, and some end where a slot does. */
function drawSegment(random: SeededRandom, index: number): string {
  const kinds = [`pump-${index}`, `насос-${index}`, `é${index}`, `${index}`.padEnd(58 + random.below(4), 'x')];
  return kinds[random.below(8)] ?? `${index}`;
}
