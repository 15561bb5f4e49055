import assert from 'node:assert/strict';
import { ByteWriter } from '../../../src/base/bytes.ts';
import { plainByte, sharedByte } from '../../../src/io/codec/msgpack-forms.ts';
import { createMsgpackCodec } from '../../../src/io/codec/msgpack-codec.ts';
import { createPlainMsgpackCodec } from '../../../src/io/codec/plain-msgpack-codec.ts';

const codec = createMsgpackCodec();
const toWide = (length: number): object => Object.fromEntries(Array.from({ length }, (_, at) => [at, 1]));

/** Each way in which a node encodes. The lane knows the shape `{ id, value }`. */
function listEncoders(): ((value: unknown) => unknown)[] {
  const lane = codec.createEncoder(new Set(codec.capabilities));
  for (let id = 0; id < 50; id += 1) lane.encode({ id, value: [id] });
  return [
    (value) => codec.encode(value),
    (value) => codec.encode([new Map(), value]),
    (value) => lane.encode(value),
    (value) => lane.encode({ id: 1, value: [value] }),
    (value) => lane.encodeInto?.(value, new ByteWriter(16)),
  ];
}

describe('an object that no node could decode', () => {
  const wide = toWide(65_536);

  it('is refused by the sender if it has too many fields, or an overlong field name', () => {
    for (const encode of listEncoders()) {
      assert.throws(() => encode(wide), { code: 'invalid-value', message: /at most 65535 fields; use a Map/ });
      assert.throws(() => encode({ ['ä'.repeat(32_768)]: 1 }), {
        code: 'invalid-value',
        message: /at most 65535 bytes/,
      });
    }
  });

  it('is just over the limit, and an object at the limit arrives @slow', () => {
    const lane = codec.createEncoder(new Set(codec.capabilities));
    for (const value of [toWide(65_535), { ['a'.repeat(65_535)]: 1 }]) {
      for (const bytes of [codec.encode(value), lane.encode(value)]) {
        assert.deepEqual(codec.createDecoder().decode(bytes, 0, bytes.length), value);
      }
    }
  });

  it('is far wider than 1024 fields, above which a lane writes no record definition', () => {
    const lane = codec.createEncoder(new Set(codec.capabilities));
    const writer = new ByteWriter(16);
    lane.encodeInto?.([toWide(1025)], writer);
    assert.deepEqual([lane.encode(toWide(1024))[0], lane.encode(toWide(1025))[0]], [sharedByte, plainByte]);
    assert.deepEqual([codec.decode(writer.view()), lane.needed], [[toWide(1025)], 0]);
  });

  it('is refused if it comes pre-encoded from an account, but not from disk', () => {
    const bytes = Buffer.concat([Uint8Array.of(plainByte), createPlainMsgpackCodec().encode(wide)]);
    const decode = (heapBytesMax?: number) => codec.createDecoder(heapBytesMax).decode(bytes, 0, bytes.length);
    assert.throws(() => decode(2 ** 25), /65536 fields/);
    assert.equal(Object.keys(decode() ?? {}).length, 65_536);
  });
});
