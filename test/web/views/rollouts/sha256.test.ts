import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { Sha256 } from '../../../../web/views/rollouts/sha256.ts';

describe('SHA-256 in the console', () => {
  it('matches Node.js for each length around the block boundaries, in any chunk size', () => {
    for (let length = 0; length <= 260; length += 1) {
      const bytes = Uint8Array.from({ length }, (_, at) => at * 131 + length);
      for (const partBytes of [1, 63, 64, 1000]) {
        const hash = new Sha256();
        for (let start = 0; start < length; start += partBytes) hash.add(bytes.subarray(start, start + partBytes));
        assert.equal(hash.finish(), createHash('sha256').update(bytes).digest('hex'));
      }
    }
  });
});
