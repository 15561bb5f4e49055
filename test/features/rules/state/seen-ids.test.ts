import assert from 'node:assert/strict';
import { SeenIds } from '../../../../src/features/rules/state/seen-ids.ts';
import { createMsgpackCodec } from '../../../../src/io/codec/msgpack-codec.ts';

describe('the ids that a rule has seen', () => {
  it('expire ten minutes after they were renewed', () => {
    const [seen, codec] = [new SeenIds(), createMsgpackCodec()];
    const hasFirstAt = (atMs: number): boolean => {
      seen.add(codec, [`at ${atMs}`], atMs, 100);
      return seen.findRecord('at 0') !== undefined;
    };
    assert.equal(hasFirstAt(0), true);
    seen.renew();
    assert.deepEqual([700_000, 1_300_000, 1_300_001].map(hasFirstAt), [true, true, false]);
  });
});
