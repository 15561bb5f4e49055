import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { createMsgpackCodec } from '../../../src/io/codec/msgpack-codec.ts';
import { SmallValueWriter } from '../../../src/io/codec/small-value-writer.ts';
import { fuzzRuns } from '../../fuzz-runs.ts';

const codec = createMsgpackCodec();

function write(value: unknown): number[] | undefined {
  const bytes = new SmallValueWriter().write(value);
  return bytes && [...bytes];
}

describe('the writer of small values', () => {
  it('writes numbers and strings at each format boundary as the codec does', () => {
    const borders = [0, 5, 7, 8, 15, 16, 31, 32, 53].flatMap((bits) => [2 ** bits - 1, 2 ** bits, 2 ** bits + 1]);
    const numbers = [...borders, ...borders.map((number) => -number), 0.1, Number.NaN, Infinity];
    const texts = [0, 31, 32, 255].map((length) => 'x'.repeat(length));
    for (const value of [...numbers, ...texts, true, false, null, { a: { b: 1 }, c: {} }]) {
      assert.deepEqual(write({ value }), [...codec.encode({ value })], JSON.stringify(value));
    }
  });

  it('writes any value as the codec does, or not at all', async () => {
    const anything = fc.anything({ withBigInt: true, withDate: true, withMap: true, withNullPrototype: true });
    const leaf = fc.oneof(fc.integer(), fc.double(), fc.string({ maxLength: 300, size: 'max' }));
    const writer = new SmallValueWriter();
    const property = fc.property(fc.oneof(anything, fc.dictionary(fc.string(), leaf, { maxKeys: 30 })), (value) => {
      const bytes = writer.write(value);
      if (bytes !== undefined) assert.deepEqual([...bytes], [...codec.encode(value)]);
    });
    await fc.assert(property, fuzzRuns(300));
  });

  it('falls back to the codec for values that are large, not data, or unreadable', () => {
    const circle: Record<string, unknown> = {};
    circle['self'] = circle;
    const large = Object.fromEntries(Array.from({ length: 1000 }, (_, at) => [`k${at}`, at]));
    const throwing = Object.defineProperty({}, 'x', { enumerable: true, get: () => assert.fail('no value') });
    const others = [{ text: 'é' }, { run: () => 1 }, new URL('a:b'), JSON.parse('{"__proto__":1}') as unknown];
    for (const value of [circle, large, throwing, ...others]) assert.equal(write(value), undefined);
  });

  it('is safe against reentrant use from a getter', () => {
    const writer = new SmallValueWriter();
    const value = Object.defineProperty({ a: 1 }, 'b', { enumerable: true, get: () => writer.write('other') ?? 2 });
    assert.deepEqual([...(writer.write(value) ?? [])], [...codec.encode({ a: 1, b: 2 })]);
  });
});
