import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import {
  PacketSplitter,
  readMultiResult,
  readStrings,
  writePacket,
} from '../../../../../src/state/registry/external/zookeeper/zookeeper-wire.ts';

describe('ZooKeeper packets', () => {
  it('round-trip in chunks of any size', async () => {
    const property = fc.property(
      fc.array(fc.array(fc.string({ unit: 'grapheme' }))),
      fc.integer({ min: 1, max: 50 }),
      (lists, step) => {
        const bytes = Buffer.concat(lists.map((texts) => writePacket([texts.length, ...texts])));
        const splitter = new PacketSplitter();
        const packets = [];
        for (let at = 0; at < bytes.length; at += step) packets.push(...splitter.add(bytes.subarray(at, at + step)));
        assert.deepEqual(packets.map(readStrings), lists);
      },
    );
    await fc.assert(property, { seed: 1 });
  });

  it('are rejected if they declare more data than they contain, or come from another kind of server', () => {
    assert.throws(() => new PacketSplitter().add(writePacket([0x7fff_ffff, 'a'])).map(readStrings), RangeError);
    assert.throws(() => new PacketSplitter().add(Buffer.from('HTTP/1.1 400')), /not a ZooKeeper/);
  });

  it('report the cause of a failed transaction', () => {
    const answer = writePacket([...[0, -103, -2].flatMap((code) => [-1, false, code, code]), -1, true, -1]);
    assert.deepEqual(new PacketSplitter().add(answer).map(readMultiResult), [-103]);
  });
});
