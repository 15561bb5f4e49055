import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { readLz4Frame } from '../../../../src/features/bridges/connectors/lz4-frame.ts';

const runs = { seed: Number(process.env['FUZZ_SEED'] ?? 1), numRuns: Number(process.env['FUZZ_RUNS'] ?? 200) };
const text = 'reading 1, reading 2, reading 3, aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa, the end.';
/** Written by `lz4 -BX --content-size`, so it has all checksums. */
const frame = Buffer.from(
  '04224d187c406000000000000000f625000000b472656164696e6720312c200b0016320b004f332c2061010021a02c2074686520656e642ecab0404a000000006fc5e0e3',
  'hex',
);

function lengthTail(length: number): number[] {
  return length < 15
    ? []
    : [...Array.from({ length: Math.floor((length - 15) / 255) }, () => 255), (length - 15) % 255];
}

describe('an LZ4 frame', () => {
  it('is read as the lz4 tool writes it, up to a limit', () => {
    assert.equal(Buffer.from(readLz4Frame(frame, text.length)).toString(), text);
    for (let limit = 0; limit < text.length; limit += 1) assert.throws(() => readLz4Frame(frame, limit), /larger than/);
  });

  it('decodes any literals and matches like a byte-by-byte copy', async () => {
    const step = fc.tuple(fc.uint8Array({ minLength: 1, maxLength: 300, size: 'max' }), fc.nat(), fc.nat(700));
    await fc.assert(
      fc.property(fc.array(step), (steps) => {
        const plain: number[] = [];
        const block = steps.flatMap(([literals, back, more]) => {
          const distance = 1 + (back % plain.push(...literals));
          for (let count = 0; count < more + 4; count += 1) plain.push(plain.at(-distance) ?? 0);
          const token = Math.min(15, literals.length) * 16 + Math.min(15, more);
          return [
            token,
            ...lengthTail(literals.length),
            ...literals,
            distance % 256,
            distance >> 8,
            ...lengthTail(more),
          ];
        });
        const size = [(block.length + 1) % 256, (block.length + 1) >> 8, 0, 0];
        const stored = [1, 0, 0, 0x80, 7];
        const bytes = Uint8Array.from([
          4,
          0x22,
          0x4d,
          0x18,
          0x60,
          0x40,
          0,
          ...size,
          ...block,
          0,
          ...stored,
          0,
          0,
          0,
          0,
        ]);
        assert.deepEqual([...readLz4Frame(bytes, 100_000)], [...plain, 7]);
      }),
      runs,
    );
  });

  it('stays within the limit or is refused, however it is corrupted', async () => {
    await fc.assert(
      fc.property(fc.array(fc.tuple(fc.nat(frame.length - 1), fc.nat(255))), fc.nat(20), (changes, cut) => {
        const bytes = Uint8Array.from(frame);
        for (const [at, byte] of changes) bytes[at] = byte;
        try {
          assert.ok(readLz4Frame(bytes.subarray(0, bytes.length - cut), 200).length <= 200);
        } catch (error) {
          assert.match(String(error), /^RangeError: .*(LZ4|larger than)/);
        }
      }),
      runs,
    );
  });
});
