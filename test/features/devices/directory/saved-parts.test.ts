import assert from 'node:assert/strict';
import type { LastValue } from '../../../../src/features/devices/directory/activity.ts';
import { findNeededParts, type SavedPart } from '../../../../src/features/devices/directory/backups/saved-parts.ts';
import { createMsgpackCodec } from '../../../../src/io/codec/msgpack-codec.ts';

const codec = createMsgpackCodec();
const claim = { state: 'online', node: 'a', epoch: 1, version: 2, session: 2, sinceMs: 0 } as const;

function toPart(since: number, ...values: LastValue[]): SavedPart {
  return { claim: undefined, since, activity: { values, log: [] } };
}

describe('the parts of a device that were saved at earlier shutdowns', () => {
  for (const [title, earlier, next, expected] of [
    ['lose what is replaced', toPart(1, ['a', 1, 1], ['b', 1, 1]), toPart(2, ['a', 2, 2]), toPart(1, ['b', 1, 1])],
    ['go when all is replaced', toPart(1, ['a', 1, { x: 1 }, true]), toPart(2, ['a', 2, { x: 2 }, true]), undefined],
    ['keep a later value', toPart(1, ['a', 3, 1]), toPart(2, ['a', 2, 2]), 'same'],
    ['keep other fields', toPart(1, ['a', 1, { x: 1 }]), toPart(2, ['a', 2, { y: 2 }, true]), 'same'],
    ['keep those of a later connection', toPart(2, ['a', 1, 1]), toPart(1, ['a', 2, 2]), 'same'],
    ['keep the only claim', { ...toPart(1, ['a', 1, 1]), claim }, toPart(2, ['a', 2, 2]), { ...toPart(1), claim }],
  ] satisfies [string, SavedPart, SavedPart, SavedPart | 'same' | undefined][]) {
    it(title, () => {
      const parts = [expected === 'same' ? earlier : (expected ?? [])].flat();
      assert.deepEqual(findNeededParts([earlier], next, codec), { parts, hasDroppedParts: false });
    });
  }

  it('lose the oldest ones beyond 128 KiB, and report the truncation', () => {
    const earlier = Array.from({ length: 40 }, (_, at) => toPart(at, [`p${at}`, at, 'x'.repeat(4000)]));
    assert.deepEqual(findNeededParts(earlier, toPart(40), codec), { parts: earlier.slice(-32), hasDroppedParts: true });
  });
});
