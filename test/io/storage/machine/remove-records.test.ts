import assert from 'node:assert/strict';
import { array, assert as assertProperty, boolean, nat, property, tuple } from 'fast-check';
import { textToBytes } from '../../../../src/base/text.ts';
import { hasRecords, RecordCursor, sliceRecords } from '../../../../src/io/storage/machine/record-cursor.ts';
import { RecordWriter } from '../../../../src/io/storage/machine/record-writer.ts';
import { removeRecords } from '../../../../src/io/storage/machine/remove-records.ts';
import type { RecordBatch } from '../../../../src/io/storage/log.ts';

const first = 1000;

/** A batch whose records have their index as value. */
function makeBatch(count: number): RecordBatch {
  const writer = new RecordWriter();
  for (let index = 0; index < count; index += 1) {
    writer.add({ topic: `/t/${index}`, value: textToBytes(`${index}`) }, 1);
  }
  return { ...writer.take(), kind: 'records', first, next: first + count, life: 1, timeMs: 1 };
}

function read(batch: RecordBatch): readonly string[] {
  const cursor = new RecordCursor();
  const records: string[] = [];
  cursor.open(batch);
  while (cursor.move()) records.push(`${cursor.sequence} ${cursor.topic}`);
  return records;
}

describe('records that are removed from a batch', () => {
  it('do not change the sequences of the others, in any number of steps and in any part of the batch', async () => {
    const choices = array(tuple(boolean(), boolean()), { minLength: 1, maxLength: 20 });
    const check = property(choices, nat(20), nat(20), (kept, from, length) => {
      const whole = makeBatch(kept.length);
      const once = removeRecords(whole, (_topic, sequence) => kept[sequence - first]?.[0] === true);
      const twice = removeRecords(
        { ...whole, body: once.body },
        (_topic, sequence) => kept[sequence - first]?.[1] === true,
      );
      assert.ok(hasRecords(twice.body, kept.length));
      const isKept = ([one, two]: readonly [boolean, boolean]): boolean => one && two;
      assert.equal(twice.kept, kept.filter(isKept).length);
      assert.equal(once.removed + twice.removed + twice.kept, kept.length);
      const start = Math.min(from, kept.length - 1);
      const end = Math.min(start + 1 + length, kept.length);
      const body = sliceRecords(twice.body, start, end);
      assert.ok(hasRecords(body, end - start));
      const expected = kept.flatMap((one, index) => {
        return isKept(one) && index >= start && index < end ? [`${first + index} /t/${index}`] : [];
      });
      assert.deepEqual(read({ ...whole, first: first + start, next: first + end, count: end - start, body }), expected);
    });
    await assertProperty(check, { numRuns: 1000, seed: 17 });
  });
});
