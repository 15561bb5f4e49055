import assert from 'node:assert/strict';
import * as kafka from '@platformatic/kafka';
import * as fc from 'fast-check';
import { codecNames, compress, decompress } from '../../../../src/features/bridges/connectors/kafka/codecs.ts';
import { PartitionReading } from '../../../../src/features/bridges/connectors/kafka/partition-reading.ts';

type Codec = (typeof codecNames)[number];

const codecs = codecNames.filter((name) => kafka.compressionsAlgorithms[name].available);

/** As the client library writes it, which gives snappy no frames. */
function toBatch(values: readonly Uint8Array[], compression: Codec, firstOffset = 0n): Buffer {
  const messages = values.map((value) => ({ topic: 't', value: Buffer.from(value), timestamp: 1n }));
  const { buffer } = kafka.createRecordsBatch(messages, { compression });
  buffer.writeBigInt64BE(firstOffset);
  return buffer;
}

async function read(bytes: Buffer, offset = 0n) {
  const answer = { topic: 't', partition: 3, errorCode: 0, aborted: [], bytes };
  const reading = new PartitionReading(kafka, answer, offset, 100_000);
  const values: Buffer[] = [];
  for await (const chunk of reading.chunks()) values.push(...chunk.map(({ value = [] }) => Buffer.from(value)));
  return { values, offset: reading.offset, fault: reading.error };
}

describe('the batches from Kafka', () => {
  const values = fc.array(fc.uint8Array({ maxLength: 200 }), { minLength: 1 });
  const codec = fc.constantFrom(...codecs);

  it('return their records from the requested offset, and leave a truncated batch to the next fetch', async () => {
    const property = fc.property(values, codec, fc.nat(), async (drawn, name, cut) => {
      const second = toBatch(drawn, name, BigInt(drawn.length));
      const from = cut % drawn.length;
      const bytes = Buffer.concat([toBatch(drawn, name), second.subarray(0, cut % second.length)]);
      assert.deepEqual(await read(bytes, BigInt(from)), {
        values: drawn.slice(from).map((value) => Buffer.from(value)),
        offset: BigInt(drawn.length),
        fault: undefined,
      });
    });
    await fc.assert(property, { seed: 34, numRuns: 50 });
  });

  it('return records or a descriptive error for any content with a valid checksum', async () => {
    const property = fc.property(values, codec, fc.nat(), fc.nat(255), async (drawn, name, at, byte) => {
      const bytes = toBatch(drawn, name);
      bytes[21 + (at % (bytes.length - 21))] = byte;
      bytes.writeUInt32BE(kafka.crc32c(bytes.subarray(21)) >>> 0, 17);
      const { values: got, fault } = await read(bytes);
      assert.ok(got.length <= drawn.length);
      if (fault !== undefined) assert.match(fault.message, /cannot read t, partition 3, offset 0 \(compression/);
    });
    await fc.assert(property, { seed: 34, numRuns: 200 });
  });

  it('are read only up to a batch with an invalid checksum', async () => {
    const damaged = toBatch([Buffer.from('b')], 'none', 1n).fill(0x63, 67, 68);
    const { values: got, offset, fault } = await read(Buffer.concat([toBatch([Buffer.from('a')], 'none'), damaged]));
    assert.deepEqual([got.join(), offset], ['a', 1n]);
    assert.match(fault?.message ?? '', /offset 1 is damaged/);
  });

  it("count all blocks of Java's snappy framing toward the limit, and refuse a truncated one", async () => {
    const block = compress(kafka, 'snappy', Buffer.from('reading'));
    const head = Buffer.from('82534e41505059000000000100000001', 'hex');
    const frame = [Buffer.of(0, 0, 0, block.length), block];
    const packed = Buffer.concat([head, ...frame, ...frame, head, ...frame]);
    assert.equal(String(await decompress(kafka, 'snappy', packed, 21)), 'reading'.repeat(3));
    await assert.rejects(decompress(kafka, 'snappy', packed, 20), { code: 'too-large' });
    await assert.rejects(decompress(kafka, 'snappy', packed.subarray(0, -1), 21), /cut off/);
  });

  for (const name of codecs.slice(1)) {
    it(`decompress to no more than the limit with ${name}`, async () => {
      const plain = Buffer.alloc(200_000, 'reading');
      const packed = compress(kafka, name, plain);
      assert.ok(plain.equals(await decompress(kafka, name, packed, plain.length)));
      await assert.rejects(decompress(kafka, name, packed, plain.length - 1), { code: 'too-large' });
    });
  }
});
