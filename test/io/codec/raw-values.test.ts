import assert from 'node:assert/strict';
import { Packr } from 'msgpackr';
import { createMsgpackCodec } from '../../../src/io/codec/msgpack-codec.ts';
import { ByteWriter } from '../../../src/base/bytes.ts';
import type { ClusterError } from '../../../src/base/errors.ts';

const codec = createMsgpackCodec();

describe('raw values', () => {
  it('are written as MessagePack that every build reads, at any length', () => {
    const encoder = codec.createEncoder(new Set(codec.capabilities));
    const decoder = codec.createDecoder();
    for (const length of [0, 1, 254, 255, 256, 2048, 4096, 4097, 65_534, 65_535, 65_536, 100_000]) {
      const value = Uint8Array.from({ length }, (_, index) => (index * 7 + length) % 256);
      for (const given of [value, Buffer.from(value)]) {
        const record = new ByteWriter(16);
        record.u8(0xee);
        encoder.encodeInto?.(given, record);
        const { length: end } = record;
        assert.deepEqual(Buffer.from(record.view().subarray(2)), new Packr({ moreTypes: true }).pack(given));
        assert.equal(encoder.needed, 0);
        for (const bytes of [record.view(), Buffer.from(record.view())]) {
          assert.deepEqual(decoder.decode(bytes, 1, end), given);
          assert.deepEqual(codec.decode(bytes.subarray(1)), given);
        }
      }
    }
  });

  it('are copied, so reusing the input buffer does not change them', () => {
    const decoder = codec.createDecoder();
    const received = Uint8Array.from([0, 0xc4, 2, 1, 2, 0, 0xc4, 2, 3, 4]);
    const first = decoder.decode(received, 0, 5);
    const second = decoder.decode(received, 5, 10);
    received.fill(9);
    assert.deepEqual([first, second], [Buffer.from([1, 2]), Buffer.from([3, 4])]);
    // A Buffer's `slice` would copy nothing.
    const lent = Buffer.concat([Uint8Array.from([0, 0xc5, 0x40, 0]), Buffer.alloc(0x4000, 5)]);
    const long = decoder.decode(lent, 0, lent.length) as Uint8Array;
    lent.fill(0);
    assert.ok(long.every((byte) => byte === 5));
  });

  it('of other classes fall back to the general path', () => {
    class Frame extends Uint8Array {}
    const encoder = codec.createEncoder(new Set(codec.capabilities));
    const record = new ByteWriter(16);
    encoder.encodeInto?.(new Frame([1, 2, 3]), record);
    assert.notEqual(record.buffer[0], 0);
  });

  it('are refused when their length field is wrong', () => {
    const decoder = codec.createDecoder();
    const malformed = [
      [0, 0xc4],
      [0, 0xc4, 1],
      [0, 0xc4, 1, 5, 6],
      [0, 0xc4, 200, 5, 6],
      [0, 0xc5, 0],
      [0, 0xc7, 0, 0x74, 1],
      [0, 0xc7, 3, 0x74, 1, 5],
      [0, 0xc8, 0, 1, 0x74],
      [0, 0xc5, 0, 1, 7, 7],
      [0, 0xc6, 0xff, 0xff, 0xff, 0xff, 1],
      [0, 0xc6, 0, 0, 0, 2, 1],
    ];
    for (const bytes of malformed) {
      assert.throws(
        () => decoder.decode(Uint8Array.from(bytes), 0, bytes.length),
        (error) => (error as ClusterError).code === 'invalid-value',
        bytes.join(' '),
      );
    }
  });
});
