import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import {
  findPackedRecords,
  type NewRecord,
  packRecords,
} from '../../../../src/state/streams/machine/packed-records.ts';
import { readRecordHead } from '../../../../src/state/streams/machine/record-head.ts';
import { fuzzRuns, mutated } from '../../../fuzz-runs.ts';

const text = fc.string({ unit: 'grapheme', maxLength: 10 });
const option = fc.option(text, { nil: undefined });
const plain = { noNullPrototype: true };
const head = fc.record(
  {
    source: fc.constantFrom('a', 'b'),
    id: option,
    key: option,
    edge: fc.constant(undefined),
    headers: fc.dictionary(text, text, { ...plain, maxKeys: 2 }),
    missed: fc.constant(undefined),
  },
  plain,
);
const records: fc.Arbitrary<readonly NewRecord[]> = fc.array(
  fc.record(
    {
      topic: fc.constantFrom('/a', '/b', `/${'水'.repeat(1023)}`),
      head,
      value: fc.uint8Array({ maxLength: 300 }),
      expect: fc.option(fc.constantFrom(0, 1, Number.MAX_SAFE_INTEGER), { nil: undefined }),
    },
    plain,
  ),
  { minLength: 1 },
);

describe('packed records', () => {
  it('round-trip unchanged', async () => {
    const isSame = (given: readonly NewRecord[]): void => {
      const found = findPackedRecords(packRecords(given)) ?? [];
      assert.deepEqual(
        found.map((one) => ({
          ...one,
          head: 'bytes' in one.head ? readRecordHead(one.head.bytes, 0, Infinity) : one.head,
        })),
        given,
      );
      assert.deepEqual(
        found.map((one) => one.head.id),
        given.map((one) => one.head.id),
      );
    };
    await fc.assert(fc.property(records, isSame), fuzzRuns());
  });

  it('are refused as a whole if the last byte is missing', async () => {
    const isRefused = (given: readonly NewRecord[]): boolean =>
      findPackedRecords(packRecords(given).subarray(0, -1)) === undefined;
    await fc.assert(fc.property(records, isRefused), fuzzRuns());
  });

  it('yield no record without a topic or a readable header, and no extra bytes, if some bytes are corrupt', async () => {
    const isSound = (bytes: Uint8Array): boolean => {
      const found = findPackedRecords(bytes) ?? [];
      const valueBytes = found.reduce((sum, { value }) => sum + value.length, 0);
      // A leader stores these bytes, so each reader must be able to read them.
      const isReadable = found.every(
        (one) => !('bytes' in one.head) || readRecordHead(one.head.bytes, 0, Infinity)?.id === one.head.id,
      );
      return isReadable && found.every(({ topic }) => topic !== '') && valueBytes < bytes.length;
    };
    await fc.assert(fc.property(mutated(records.map(packRecords)), isSound), fuzzRuns());
  });
});
