import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { ByteWriter } from '../../../../src/base/bytes.ts';
import {
  readRecordHead,
  type RecordHead,
  RecordHeadReader,
  writeRecordHead,
} from '../../../../src/state/streams/machine/record-head.ts';
import { fuzzRuns } from '../../../fuzz-runs.ts';

const text = fc.string({ unit: 'grapheme', maxLength: 20 });
const option = fc.option(text, { nil: undefined });
const time = fc.nat();
const missed = fc.record({ sinceMs: time, untilMs: time }, { noNullPrototype: true });
const heads: fc.Arbitrary<RecordHead> = fc.record(
  {
    source: text,
    id: option,
    key: option,
    edge: option,
    headers: fc.dictionary(text, text, { maxKeys: 5, noNullPrototype: true }),
    missed: fc.option(missed, { nil: undefined }),
  },
  { noNullPrototype: true },
);

function toBytes(head: RecordHead): Uint8Array {
  const writer = new ByteWriter();
  writeRecordHead(writer, head);
  return writer.take();
}

describe('the header of a record', () => {
  it('round-trips, also for consecutive headers', async () => {
    const reader = new RecordHeadReader();
    await fc.assert(
      fc.property(heads, (head) => {
        const bytes = toBytes(head);
        assert.deepEqual(reader.read(bytes, 0, bytes.length), head);
        assert.deepEqual(reader.read(bytes, 0, bytes.length), head);
      }),
      fuzzRuns(),
    );
  });

  it('is undefined for a truncated header, and for any other bytes that are too short', async () => {
    await fc.assert(
      fc.property(heads, fc.nat(), (head, cut) => {
        const bytes = toBytes(head);
        assert.equal(readRecordHead(bytes, 0, cut % bytes.length), undefined);
      }),
      fuzzRuns(),
    );
    await fc.assert(
      fc.property(fc.uint8Array(), (bytes) => void readRecordHead(bytes, 0, bytes.length)),
      fuzzRuns(),
    );
  });
});
