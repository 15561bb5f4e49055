import assert from 'node:assert/strict';
import { LayoutDecoder } from '../../../src/io/codec/layout-decoder.ts';
import { createMsgpackCodec } from '../../../src/io/codec/msgpack-codec.ts';
import { findRandom, SeededRandom } from '../../../src/base/random.ts';

const codec = createMsgpackCodec();
const leaves = [
  0,
  -1,
  -33,
  200,
  -200,
  70_000,
  -70_000,
  2 ** 32 - 1,
  2 ** 40,
  0.1,
  Number.NaN,
  true,
  false,
  null,
  '',
  'pump',
  'größe',
  '\u{feff}a',
  'x'.repeat(100),
];
const others = [undefined, 7n, new Date(5), [1], { a: 1 }, 'x'.repeat(300), '\ud800', new Map([[1, 2]])];

function outcome(decode: () => unknown): unknown {
  try {
    return { value: decode() };
  } catch {
    return 'refused';
  }
}

describe('the decoder of stored values', () => {
  const random = new SeededRandom(1);
  const draw = (from: readonly unknown[]): Uint8Array => {
    const leaf = (): unknown => findRandom(random, from);
    return codec.encode({ a: leaf(), '"+\n`${x}': { list: [leaf(), leaf()], 7: leaf() }, empty: {} });
  };
  let general = 0;
  const counting = {
    decode: (bytes: Uint8Array): unknown => {
      general += 1;
      return codec.decode(bytes);
    },
  };

  for (const isGenerating of [true, false]) {
    it(`agrees with the codec on any bytes, ${isGenerating ? 'with' : 'without'} generated code`, () => {
      const decoder = new LayoutDecoder(counting, isGenerating);
      const check = (bytes: Uint8Array, length = bytes.length): void => {
        const inside = Uint8Array.from([9, ...bytes]);
        assert.deepEqual(
          outcome(() => decoder.decode(inside, 1, 1 + length)),
          outcome(() => codec.decode(inside.subarray(1, 1 + length))),
        );
      };
      general = 0;
      for (let round = 0; round < 500; round += 1) check(draw(leaves));
      assert.equal(general, isGenerating ? 64 : 500);
      for (let round = 0; round < 1500; round += 1) {
        check(draw([...leaves, ...others]));
        const bytes = Uint8Array.from(draw(leaves));
        check(bytes, random.below(bytes.length));
        bytes[random.below(bytes.length)] = random.below(256);
        check(bytes);
      }
    });
  }

  it('copies byte arrays without the codec, and falls back to it for a wrong length', () => {
    const decoder = new LayoutDecoder(counting, false);
    for (const length of [0, 1, 100, 256, 3000, 70_000]) {
      const value = Uint8Array.from({ length }, (_, at) => at);
      const inside = Uint8Array.from([9, ...codec.encode(Buffer.from(value)), 9]);
      assert.throws(() => decoder.decode(inside, 1, inside.length), { code: 'invalid-value' });
      assert.throws(() => decoder.decode(inside, 1, inside.length - 2), { code: 'invalid-value' });
      general = 0;
      const decoded = decoder.decode(inside, 1, inside.length - 1);
      inside.fill(0);
      assert.deepEqual([decoded, general], [Buffer.from(value), 0]);
    }
  });
});
