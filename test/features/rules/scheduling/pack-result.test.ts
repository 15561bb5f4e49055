import assert from 'node:assert/strict';
import { packResult } from '../../../../src/features/rules/scheduling/pack-result.ts';
import { createMsgpackCodec } from '../../../../src/io/codec/msgpack-codec.ts';

describe('a large expression result that is an object owned by the program', () => {
  it('is encoded with every change that the program has made during a pause', () => {
    const codec = createMsgpackCodec({ codeGeneration: false });
    for (let pauses = 1, isDone = false; !isDone; pauses *= 2) {
      const value = { round: 1, readings: Array.from({ length: 40_000 }, (_, at) => ({ at })) };
      const work = packResult(value);
      for (let step = 0; step < pauses; step += 1) isDone = work.next().done === true;
      value.round = 2;
      while (work.next().done !== true);
      assert.equal((codec.decode(codec.encode(value)) as typeof value).round, 2, `after ${pauses} pauses`);
    }
  });
});
