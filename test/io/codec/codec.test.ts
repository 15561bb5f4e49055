import assert from 'node:assert/strict';
import { runInNewContext } from 'node:vm';
import * as fc from 'fast-check';
import { jsonCodec } from '../../../src/io/codec/json-codec.ts';
import { layerCodec } from '../../../src/io/codec/layered-codec.ts';
import { createMsgpackCodec } from '../../../src/io/codec/msgpack-codec.ts';
import { createPlainMsgpackCodec } from '../../../src/io/codec/plain-msgpack-codec.ts';
import { ByteWriter } from '../../../src/base/bytes.ts';
import { findDataError } from '../../../src/base/data.ts';
import type { ClusterError } from '../../../src/base/errors.ts';
import type { Codec } from '../../../src/io/codec/api.ts';
import { checkCodec, checkLaneCodec } from '../../../src/testing/conformance/codec.ts';
import { fuzzRuns } from '../../fuzz-runs.ts';

const runner = { describe, it };

checkLaneCodec(runner, 'msgpack', () => createMsgpackCodec());
checkLaneCodec(runner, 'msgpack without generated code', () => createMsgpackCodec({ codeGeneration: false }));
checkLaneCodec(runner, 'a chosen codec over msgpack', () => layerCodec(createMsgpackCodec(), chosenCodec()));
checkCodec(runner, 'plain msgpack', () => createPlainMsgpackCodec(), 'json');
checkCodec(runner, 'json', () => jsonCodec, 'json');

describe('codec', () => {
  it('round-trips random data, on lanes and outside of them @slow', async () => {
    const codec = createMsgpackCodec();
    const encoder = codec.createEncoder(new Set(codec.capabilities));
    const decoder = codec.createDecoder();
    await fc.assert(
      fc.property(anyData, (value) => {
        assert.equal(findDataError(value), undefined);
        assert.deepEqual(codec.decode(codec.encode(value)), value);
        const bytes = encoder.encode(value);
        while (decoder.definitionCount < encoder.definitionCount) {
          assert.ok(decoder.define(encoder.definition(decoder.definitionCount)));
        }
        assert.deepEqual(decoder.decode(bytes, 0, bytes.length), value);
      }),
      fuzzRuns(2000),
    );
  });

  it('writes and reads standard MessagePack', () => {
    const codec = createPlainMsgpackCodec();
    const bytes = Uint8Array.from([0x82, 0xa1, 0x61, 0x01, 0xa1, 0x62, 0x92, 0xc3, 0xa2, 0x68, 0x69]);
    const value = { a: 1, b: [true, 'hi'] };
    assert.deepEqual(Uint8Array.from(codec.encode(value)), bytes);
    assert.deepEqual(codec.decode(bytes), value);
    assert.deepEqual(codec.decode(codec.encode(new Map([['k', 1]]))), { k: 1 });
    for (let end = 0; end < bytes.length; end += 1) {
      assert.throws(() => codec.decode(bytes.subarray(0, end)), isInvalidValue);
    }
    assert.throws(() => codec.decode(new Uint8Array(100_000).fill(0x91)), /nested deeper/);
  });

  it('preserves integers beyond 32 bits when exchanged with other programs', () => {
    const codec = createPlainMsgpackCodec();
    const timeMs = 1_734_550_000_000;
    // 0xcf is uint64, 0xd3 int64, 0xcb float64.
    assert.equal(codec.encode(timeMs)[0], 0xd3);
    assert.equal(codec.encode(0.5)[0], 0xcb);
    for (const token of [0xcf, 0xd3]) {
      const bytes = new Uint8Array(9);
      bytes[0] = token;
      new DataView(bytes.buffer).setBigUint64(1, BigInt(timeMs));
      assert.equal(codec.decode(bytes), timeMs);
    }
    const value = {
      t: -timeMs,
      list: [timeMs, 1],
      more: { big: 2n ** 60n },
      at: new Date(timeMs),
      bytes: Uint8Array.of(1),
    };
    assert.deepEqual(codec.decode(codec.encode(value)), value);
    assert.deepEqual(codec.decode(codec.encode(new Map([['t', timeMs]]))), { t: timeMs });
    assert.deepEqual(value.list, [timeMs, 1]);
  });

  it('round-trips values from another realm', () => {
    const source = '({ map: new Map([["a", 1]]), set: new Set([2]), at: new Date(5), bytes: new Uint8Array([1, 2]) })';
    const value: unknown = runInNewContext(source);
    const same = { map: new Map([['a', 1]]), set: new Set([2]), at: new Date(5), bytes: Uint8Array.of(1, 2) };
    const codec = createMsgpackCodec();
    assert.deepEqual(codec.decode(codec.encode(value)), same);
    const encoder = codec.createEncoder(new Set(codec.capabilities));
    const decoder = codec.createDecoder();
    // Often enough for records and shapes to be learnt.
    for (let index = 0; index < 20; index += 1) {
      const bytes = encoder.encode({ index, value });
      while (decoder.definitionCount < encoder.definitionCount) {
        assert.ok(decoder.define(encoder.definition(decoder.definitionCount)));
      }
      assert.deepEqual(decoder.decode(bytes, 0, bytes.length), { index, value: same });
    }
    const plain: unknown = runInNewContext('({ on: [true, { at: null }] })');
    assert.deepEqual(jsonCodec.decode(jsonCodec.encode(plain)), { on: [true, { at: null }] });
  });

  it('throws invalid-value when a getter of the value throws', () => {
    const value = {
      get power(): never {
        throw new Error('no power');
      },
    };
    const codec = createMsgpackCodec();
    const encoder = codec.createEncoder(new Set(codec.capabilities));
    for (let index = 0; index < 10; index += 1) {
      encoder.encode({ power: index });
      assert.throws(() => encoder.encode(value), isInvalidValue);
      assert.throws(() => encoder.encodeInto?.(value, new ByteWriter()), isInvalidValue);
    }
    for (const one of [codec, jsonCodec, createPlainMsgpackCodec()]) {
      assert.throws(() => one.encode(value), isInvalidValue);
    }
  });

  it('refuses nesting beyond its limit before it decodes', () => {
    const codec = createMsgpackCodec();
    const deep = new Uint8Array(100_000).fill(0x91);
    deep[0] = 0;
    deep[deep.length - 1] = 1;
    assert.throws(() => codec.decode(deep), /nested deeper/);
    const maps = Uint8Array.from([0, ...Array.from({ length: 500 }, () => [0x81, 0xa1, 0x61]).flat(), 1]);
    assert.throws(() => codec.decode(maps), /nested deeper/);
  });

  it('refuses the key __proto__, in maps, in records, in definitions and in JSON', () => {
    const codec = createMsgpackCodec();
    const key = [0xa9, ...new TextEncoder().encode('__proto__')];
    assert.throws(() => codec.decode(Uint8Array.from([0, 0x81, ...key, 0x80])), /__proto__/);
    assert.throws(() => codec.decode(Uint8Array.from([1, 0xd4, 0x72, 0x40, 0x91, ...key, 0x80])), /__proto__/);
    assert.equal(codec.createDecoder().define(Uint8Array.from([1, 9, ...key.slice(1)])), false);
    assert.throws(() => jsonCodec.decode(new TextEncoder().encode('{"a":{"__proto__":{"x":1}}}')), isInvalidValue);
    const own: unknown = JSON.parse('{"__proto__":1}');
    assert.throws(() => codec.encode(own), isInvalidValue);
  });

  it('refuses types that are not data: errors, regular expressions, references', () => {
    const codec = createMsgpackCodec();
    for (const type of [0x65, 0x78, 0x69, 0x70, 0x62, 0x01]) {
      assert.throws(
        () => codec.decode(Uint8Array.from([0, 0xd4, type, 0, 0x92, 0xa1, 0x61, 0xa1, 0x62])),
        isInvalidValue,
      );
      assert.throws(() => codec.decode(Uint8Array.from([0, 0xd6, type, 0, 0, 0, 1, 0x92, 1, 1])), isInvalidValue);
    }
  });

  it('refuses lengths that exceed the input before it allocates', () => {
    const codec = createMsgpackCodec();
    for (const token of [0xc6, 0xdb, 0xdd, 0xdf, 0xc9]) {
      assert.throws(() => codec.decode(Uint8Array.from([0, token, 0x7f, 0xff, 0xff, 0xff])), isInvalidValue);
    }
  });

  it('names the part of a value that is not data', () => {
    class Point {
      x = new WeakSet();
    }
    const cases: readonly (readonly [unknown, RegExp])[] = [
      [{ a: [1, { b: new Point() }] }, /a\[1\]\.b\.x: an instance of WeakSet/],
      [new Map([['k', () => 1]]), /<k>: a function/],
      [new Set([Symbol('x')]), /\[0\]: a symbol/],
      [new Error('x'), /the value: an instance of Error/],
      [/x/, /an instance of RegExp/],
      [Promise.resolve(), /an instance of Promise/],
    ];
    const codec = createMsgpackCodec();
    for (const [value, why] of cases) assert.throws(() => codec.encode(value), why);
  });
});

const leaf = fc.oneof(
  fc.string(),
  fc.integer(),
  fc.double().map((value) => (Object.is(value, -0) ? 0 : value)),
  fc.boolean(),
  fc.constant(null),
  fc.constant(undefined),
  fc.bigInt(),
  fc.date({ noInvalidDate: true }),
  fc.uint8Array({ maxLength: 20 }),
);

const key = fc.string().filter((text) => text !== '__proto__');

const anyData = fc.letrec((tie) => ({
  value: fc.oneof(
    { depthSize: 'small' },
    leaf,
    fc.array(tie('value'), { maxLength: 5 }),
    fc.dictionary(key, tie('value'), { maxKeys: 6, noNullPrototype: true }),
    fc.array(fc.tuple(key, tie('value')), { maxLength: 4 }).map((entries) => new Map(entries)),
    fc.array(leaf, { maxLength: 4 }).map((items) => new Set(items)),
  ),
})).value;

function isInvalidValue(error: unknown): boolean {
  return (error as ClusterError).code === 'invalid-value';
}

/** Carries what msgpack does, under another name. */
function chosenCodec(): Codec {
  const codec = createMsgpackCodec();
  return { name: 'application/x-test', encode: (value) => codec.encode(value), decode: (bytes) => codec.decode(bytes) };
}
