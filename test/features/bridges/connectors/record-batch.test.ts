import assert from 'node:assert/strict';
import * as kafka from '@platformatic/kafka';
import * as fc from 'fast-check';
import { murmur2 } from '../../../../src/features/bridges/connectors/kafka/murmur2.ts';
import { recordsToBatch } from '../../../../src/features/bridges/connectors/kafka/record-batch.ts';

describe('the records for Kafka', () => {
  const text = fc.oneof(fc.string({ maxLength: 130, size: 'max' }), fc.string({ unit: 'grapheme' }));

  it('have the same bytes as those of the client library', async () => {
    const message = fc.record({
      id: text,
      sequence: fc.maxSafeNat(),
      // The library writes a distance of 2^31 ms as -1.
      timeMs: fc.integer({ min: 2e12, max: 2e12 + 2e9 }),
      payload: fc.uint8Array({ maxLength: 400, size: 'max' }),
      headers: fc.dictionary(text, text, { maxKeys: 3 }),
      key: text,
    });
    const producer = { producerId: 7n, producerEpoch: 3 };
    const property = fc.property(fc.array(message, { minLength: 1 }), (drawn) => {
      const messages = drawn.toSorted((one, other) => one.timeMs - other.timeMs);
      const theirs = messages.map(({ id, sequence, timeMs, payload, headers, key }) => ({
        topic: 't',
        key: Buffer.from(key),
        value: Buffer.from(payload),
        timestamp: BigInt(timeMs),
        headers: new Map(
          Object.entries({ ...headers, 'scalebus-id': id, 'scalebus-position': `q:${sequence}` }).map(
            ([name, value]) => [Buffer.from(name), Buffer.from(value)],
          ),
        ),
      }));
      const ours = messages.map((one) => ({ message: one, data: { key: Buffer.from(one.key) } }));
      assert.deepEqual(
        recordsToBatch(kafka, ours, { compression: 'none', producer, firstSequence: 0, positionPrefix: 'q:' }),
        kafka.createRecordsBatch(theirs, { ...producer, partitionLeaderEpoch: -1 }).buffer,
      );
    });
    await fc.assert(property, { seed: 22 });
  });

  it('get the partition that the client library gives them', async () => {
    await fc.assert(
      fc.property(text, (key) => murmur2(Buffer.from(key)) === (kafka.murmur2(key) & 0x7fff_ffff)),
      { seed: 22 },
    );
  });
});
