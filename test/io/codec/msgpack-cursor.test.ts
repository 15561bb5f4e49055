import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { readField } from '../../../src/base/errors.ts';
import { createMsgpackCodec } from '../../../src/io/codec/msgpack-codec.ts';
import { MsgpackCursor } from '../../../src/io/codec/msgpack-cursor.ts';
import { plainByte } from '../../../src/io/codec/msgpack-forms.ts';
import { MsgpackScanner, plainMode } from '../../../src/io/codec/msgpack-scan.ts';
import { fuzzRuns, mutated } from '../../fuzz-runs.ts';

const codec = createMsgpackCodec();
const key = fc.string().filter((name) => name !== '__proto__');
const value = fc.oneof(
  fc.anything({ key, maxDepth: 2, withBigInt: true, withSet: true, withTypedArray: true }),
  fc.date({ noInvalidDate: true }),
);
/** One name for each size of a length field. */
const names = ['a', 'ä'.repeat(20), 'n'.repeat(300)];
const records = fc
  .tuple(value, fc.constantFrom(...names), fc.array(value, { maxLength: 20, size: 'max' }), value)
  .map(([before, name, items, after]) => ({ items, bytes: codec.encode({ before, [name]: items, after }) }))
  .filter(({ bytes }) => bytes[0] === plainByte);

function cutItems(bytes: Uint8Array): { readonly parts: Uint8Array[]; readonly end: number } {
  const cursor = new MsgpackCursor(bytes, 1);
  const parts: Uint8Array[] = [];
  for (const _ of cursor.findFields(names)) {
    for (let left = cursor.enterList(); left > 0; left -= 1) {
      const start = cursor.offset;
      cursor.skip();
      parts.push(bytes.subarray(start, cursor.offset));
    }
  }
  return { parts, end: cursor.offset };
}

describe('a MessagePack cursor', () => {
  it('finds the bytes of each item, and refuses truncated input', async () => {
    const property = fc.property(records, fc.nat(), ({ items, bytes }, cut) => {
      const { parts, end } = cutItems(bytes);
      const found = parts.map((part) => codec.decode(Buffer.from([plainByte, ...part])));
      assert.deepEqual(found, codec.decode(Buffer.from(codec.encode(items))));
      assert.equal(end, bytes.length);
      assert.throws(() => cutItems(bytes.subarray(0, cut % bytes.length)), { code: 'invalid-value' });
    });
    await fc.assert(property, fuzzRuns(60));
  });

  it('stays within the bounds of malformed input, or refuses it', async () => {
    const property = fc.property(mutated(records.map(({ bytes }) => bytes)), (bytes) => {
      try {
        return cutItems(bytes).end <= bytes.length;
      } catch (error) {
        return readField(error, 'code') === 'invalid-value';
      }
    });
    await fc.assert(property, fuzzRuns(60));
  });

  it('ends each token where the scanner does', () => {
    const scanner = new MsgpackScanner();
    const unchecked = new Set(Array.from({ length: 256 }, (_, token) => token));
    // Empty texts are keys, items and bytes. Before them come lengths of each size, and the type of an extension.
    for (const head of [[], [0xff], [1, 0xff], [0, 1], [0, 1, 0xff], [0, 0, 0, 1], [0, 0, 0, 1, 0xff]]) {
      for (const token of unchecked) {
        const bytes = Uint8Array.of(token, ...head, ...new Uint8Array(32).fill(0xa0));
        const end = bytes.findIndex((_, at) => scanner.scan(bytes, 0, at, plainMode) === undefined);
        if (end < 0) continue;
        const cursor = new MsgpackCursor(bytes, 0);
        cursor.skip();
        assert.equal(cursor.offset, end, `token ${token}`);
        unchecked.delete(token);
      }
    }
    assert.deepEqual([...unchecked], [0xc1]);
  });

  it('reads 32-bit counts', () => {
    const bytes = Uint8Array.of(plainByte, 0xdf, 0, 0, 0, 1, 0xa1, 0x61, 0xdd, 0, 0, 0, 1, 7);
    assert.deepEqual(cutItems(bytes).parts, [Uint8Array.of(7)]);
  });

  it('skips a value that is not the expected array or object', () => {
    for (const bytes of [codec.encode({ a: undefined }), codec.encode(['a', [1]])]) {
      assert.deepEqual(cutItems(bytes), { parts: [], end: bytes.length });
    }
  });
});
