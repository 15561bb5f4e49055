import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { InputCopies } from '../../../src/cluster/rpc/input-copies.ts';

describe('copies of inputs', () => {
  it('keep their bytes while others are released and reused', async () => {
    const lengths = fc.constantFrom(0, 1, 100, 101, 1024, 1025, 2000, 2048, 16_384, 16_896, 16_897);
    await fc.assert(
      fc.property(fc.array(fc.tuple(lengths, fc.boolean()), { maxLength: 60, size: 'max' }), (steps) => {
        const copies = new InputCopies();
        const kept: (readonly [Uint8Array, Buffer])[] = [];
        for (const [index, [length, isReleased]] of steps.entries()) {
          const bytes = Buffer.alloc(length, index + 1);
          const copy = copies.copy(bytes);
          if (isReleased) copies.release(copy);
          else kept.push([copy, Buffer.from(bytes)]);
          bytes.fill(0);
        }
        for (const [copy, bytes] of kept) assert.ok(bytes.equals(copy));
      }),
      { numRuns: 30 },
    );
  });

  it('reuse released memory, and pool at most about 2 MiB of it', () => {
    const copies = new InputCopies();
    const copyMany = (): Uint8Array[] => Array.from({ length: 200 }, () => copies.copy(new Uint8Array(16_384)));
    const first = new Set(copyMany());
    for (const copy of first) copies.release(copy);
    const reused = copyMany().filter((copy) => first.has(copy)).length;
    assert.ok(reused > 0 && reused <= 128, `${reused} were used again`);
  });
});
