import assert from 'node:assert/strict';
import { array, assert as assertProperty, nat, property, record as object, string, uint8Array } from 'fast-check';
import { type BatchPlan, makeSegment, readSegment, type SegmentImage } from './segment-image.ts';

const plans: readonly BatchPlan[] = [
  { values: ['a'], life: 3 },
  { values: ['bb', 'ccc'], life: 3 },
  { values: ['', 'dddd', 'x'.repeat(60)], life: 4 },
  { values: ['e'], life: 4 },
  { values: ['f', 'gg', 'hhh', 'iiii'], life: 7 },
  { values: ['j'.repeat(33)], life: 7 },
];
const image = makeSegment(10, plans);

describe('a segment of a log', () => {
  it('returns every record, whatever the window size', () => {
    for (const windowBytes of [56, 64, 100, 1000, 1 << 20]) {
      const reading = readSegment(image.bytes, 10, windowBytes);
      assert.deepEqual(reading, { records: image.records, gaps: [], next: 22, goodEnd: image.bytes.length });
    }
  });

  it('ends with the last complete batch, wherever it is truncated', () => {
    for (let length = 128; length <= image.bytes.length; length += 1) {
      const reading = readSegment(image.bytes.subarray(0, length), 10);
      const complete = image.offsets.filter((offset) => offset <= length).length - 1;
      const count = plans.slice(0, complete).reduce((sum, plan) => sum + plan.values.length, 0);
      const records = image.records.slice(0, count);
      assert.deepEqual(
        reading,
        { records, gaps: [], next: 10 + count, goodEnd: image.offsets[complete] },
        `cut at ${length}`,
      );
    }
  });

  it('never returns a wrong record, and reports each lost one, whichever bit is flipped @slow', () => {
    for (let bit = 0; bit < image.bytes.length * 8; bit += 1) {
      const bytes = image.bytes.slice();
      bytes[bit >> 3] = (bytes[bit >> 3] ?? 0) ^ (1 << (bit & 7));
      expectSound(image, bytes, `bit ${bit} flipped`, 4);
    }
  });

  it('never returns a wrong record, whichever area is zeroed', () => {
    for (let start = 128; start < image.bytes.length; start += 8) {
      const bytes = image.bytes.slice();
      bytes.fill(0, start, start + 300);
      expectSound(image, bytes, `zeros from ${start}`, plans.length);
    }
  });

  it('does not mistake data of another segment, or stale data on the disk, for its own', () => {
    const other = makeSegment(10, [{ values: ['old', 'older', 'oldest'], life: 2 }]);
    const rest = new Uint8Array(image.bytes.length + 400);
    rest.set(image.bytes);
    rest.set(other.bytes.subarray(128), image.bytes.length);
    assert.deepEqual(readSegment(rest, 10)?.records, image.records);
    const moved = image.bytes.slice();
    moved.set(image.bytes.subarray(image.offsets[0], image.offsets[1]), image.offsets[2]);
    expectSound(image, moved, 'an older batch over a newer one', plans.length);
  });

  it('survives any corruption of any segment', async () => {
    const batch = object({ values: array(string({ maxLength: 80 }), { minLength: 1, maxLength: 6 }) });
    const damage = object({ at: nat(), bytes: uint8Array({ minLength: 1, maxLength: 200 }) });
    await assertProperty(
      property(array(batch, { minLength: 1, maxLength: 8 }), array(damage, { maxLength: 3 }), (batches, faults) => {
        const whole = makeSegment(
          1,
          batches.map(({ values }, index) => ({ values: values.map(plainText), life: 1 + (index >> 1) })),
        );
        const bytes = whole.bytes.slice();
        for (const { at, bytes: noise } of faults) {
          const place = 128 + (at % Math.max(1, bytes.length - 128));
          bytes.set(noise.subarray(0, bytes.length - place), place);
        }
        expectSound(whole, bytes, 'noise', batches.length);
      }),
      { numRuns: 300 },
    );
  });
});

/** Every record that is read is one that was written, in order; each other one is in a gap or behind the end. */
function expectSound(whole: SegmentImage, bytes: Uint8Array, what: string, lostBatchesMax: number): void {
  const first = Number(whole.records[0]?.split(':', 1)[0]);
  const reading = readSegment(bytes, first);
  assert.ok(reading, what);
  const expected = whole.records.filter((record) => {
    const sequence = Number(record.split(':', 1)[0]);
    return sequence < reading.next && !reading.gaps.some(([from, next]) => sequence >= from && sequence < next);
  });
  assert.deepEqual(reading.records, expected, what);
  assert.ok(reading.gaps.length <= lostBatchesMax, what);
}

/** Values of the test are compared as text, so they must survive UTF-8. */
function plainText(text: string): string {
  return text.replaceAll(/[^ -~]/g, '.');
}
