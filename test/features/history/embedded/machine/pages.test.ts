import assert from 'node:assert/strict';
import { ClusterError } from '../../../../../src/base/errors.ts';
import { pickRandom, type Random, SeededRandom } from '../../../../../src/base/random.ts';
import { dayMs } from '../../../../../src/features/history/embedded/machine/manifest.ts';
import {
  type Block,
  blocksToPage,
  indexToRefs,
  pageToBlocks,
  refsToIndex,
} from '../../../../../src/features/history/embedded/machine/pages.ts';

function drawBlocks(random: Random, day: number): Block[] {
  return Array.from({ length: 1 + random.below(6) }, () => {
    const device = Array.from({ length: random.below(5) }, () => pickRandom(random, ['a', '/', '😀', '😁', 'é'])).join(
      '',
    );
    const firstMs = day * dayMs + random.below(dayMs / 2);
    const bytes = Uint8Array.from({ length: random.below(9) }, () => random.below(256));
    return { day, device, firstMs, lastMs: firstMs + random.below(dayMs / 2), bytes };
  });
}

describe('the pages of a history', () => {
  it('round-trip, and so do their indexes', () => {
    const random = new SeededRandom(1);
    for (let run = 0; run < 200; run += 1) {
      const day = random.below(200_000) - 100_000;
      const blocks = drawBlocks(random, day);
      assert.deepEqual(pageToBlocks(blocksToPage(blocks), day), blocks);
      const refs = blocks.map((block) => ({
        ...block,
        firstDevice: pickRandom(random, blocks).device,
        sequence: 2 ** 40 + run,
        bytes: run,
      }));
      assert.deepEqual(indexToRefs(refsToIndex(refs)), refs);
    }
  });

  it('throw only errors with the code `damaged`, whatever their bytes are', () => {
    const random = new SeededRandom(2);
    let refused = 0;
    for (let run = 0; run < 400; run += 1) {
      const bytes = blocksToPage(drawBlocks(random, 0));
      bytes[0] = 1 + (run % 2);
      bytes[random.below(bytes.length)] = random.below(256);
      try {
        (run % 2 === 0 ? pageToBlocks : indexToRefs)(bytes, 0);
      } catch (error) {
        assert.ok(error instanceof ClusterError && error.code === 'damaged', String(error));
        refused += 1;
      }
    }
    assert.ok(refused > 100);
  });

  it('keep the same encoding in all releases', () => {
    const blocks = ['a/1', 'a/2'].map((device) => ({
      day: 1,
      device,
      firstMs: dayMs + 5,
      lastMs: dayMs + 7,
      bytes: Uint8Array.of(9),
    }));
    assert.equal(Buffer.from(blocksToPage(blocks)).toString('hex'), '010003612f310502010902013205020109');
    const ref = {
      day: 1,
      firstDevice: 'a/1',
      device: 'a/2',
      firstMs: dayMs + 5,
      lastMs: dayMs + 7,
      sequence: 3,
      bytes: 17,
    };
    assert.equal(Buffer.from(refsToIndex([ref])).toString('hex'), '02020003612f3102013205020311');
  });
});
