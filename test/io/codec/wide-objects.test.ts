import assert from 'node:assert/strict';
import { ByteWriter } from '../../../src/base/bytes.ts';
import { must } from '../../../src/base/assert.ts';
import { finishNow } from '../../../src/base/time/slices.ts';
import { plainByte, sharedByte } from '../../../src/io/codec/msgpack-forms.ts';
import { createMsgpackCodec } from '../../../src/io/codec/msgpack-codec.ts';
import { findShortJson, toJsonInSlices } from '../../../src/io/codec/json-writer.ts';
import { packPlainInSlices } from '../../../src/io/codec/sliced-writer.ts';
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
    const decode = (heapBytesMax?: number) =>
      finishNow(must(codec.createDecoder(heapBytesMax).decodeInSlices?.(bytes), 'slices'));
    assert.throws(() => decode(2 ** 25), /65536 fields/);
    assert.equal(Object.keys(decode() ?? {}).length, 65_536);
  });
});

describe('a wide object from a client', () => {
  /** Its names have been listed once, by the node that has taken it. */
  function take() {
    const [fields, listings] = [toWide(5000), { count: 0 }];
    const ownKeys = (target: object): (string | symbol)[] => {
      listings.count += 1;
      return Reflect.ownKeys(target);
    };
    const value = new Proxy(fields, { ownKeys });
    finishNow(packPlainInSlices(value));
    listings.count = 0;
    return { fields, value, listings };
  }

  it('has its keys enumerated only once for JSON serialization', () => {
    const { fields, value, listings } = take();
    assert.equal(findShortJson({ value }), undefined);
    assert.equal(finishNow(toJsonInSlices({ value })), JSON.stringify({ value: fields }));
    assert.equal(listings.count, 1);
  });

  it('has its keys enumerated only once when it is refused', () => {
    const { fields, value, listings } = take();
    const lane = codec.createEncoder(new Set(codec.capabilities));
    for (let id = 0; id < 50; id += 1) lane.encode({ id });
    Reflect.set(fields, 'a'.repeat(65_536), 1);
    assert.throws(() => lane.encodeInto?.(value, new ByteWriter(16)), /at most 65535 bytes/);
    assert.equal(listings.count, 1);
  });

  it('is written with its current fields after a program has changed it', () => {
    const { fields, value } = take();
    for (const name of Object.keys(fields).slice(1)) Reflect.deleteProperty(fields, name);
    assert.equal(finishNow(toJsonInSlices([value, 2])), '[{"0":1},2]');
    assert.deepEqual(codec.decode(codec.encode(value)), { 0: 1 });
  });
});
