import assert from 'node:assert/strict';
import { until } from '../../bench/harness/clock.ts';
import { dial, FrameReader, listen, SlabWriter } from '../../bench/limit/slab.ts';

describe('the frame reader of the bare-socket baseline', () => {
  it('does not overwrite frames until the promises that they settle have run', () => {
    const seen: Uint8Array[] = [];
    const reader = new FrameReader((_id, bytes, start, end) => void seen.push(bytes.subarray(start, end)));
    const sent = Array.from({ length: 40 }, (_, index) => frame(index, 20_000));
    const stream = Buffer.concat(sent);
    for (let at = 0; at < stream.length;) {
      const buffer = reader.onread.buffer();
      const count = Math.min(buffer.length, 131_072, stream.length - at);
      stream.copy(buffer, 0, at, at + count);
      const before = seen.length;
      reader.onread.callback(count);
      // Node asks for the next buffer inside the read; promises run behind it.
      reader.onread.buffer();
      for (const [offset, bytes] of seen.slice(before).entries()) {
        assert.ok(sent[before + offset]?.subarray(8).equals(bytes), `frame ${before + offset}`);
      }
      at += count;
    }
    assert.equal(seen.length, sent.length);
  });
});

describe('the writer of the bare-socket baseline', () => {
  it('sends short writes directly to the descriptor, and preserves order when the OS buffer is full', async function () {
    if (process.platform === 'win32') this.skip();
    const got: string[] = [];
    const server = await listen(0, (read) => {
      read((id, bytes, start, end) => void got.push(`${id} ${bytes[start]} ${bytes[end - 1]} ${end - start}`));
    });
    const socket = await dial(server.address, () => undefined);
    try {
      const writer = new SlabWriter([socket]);
      const sent: string[] = [];
      const send = (length: number): void => {
        const id = sent.length;
        sent.push(`${id} ${id % 256} ${id % 256} ${length}`);
        writer.frame(id, Buffer.alloc(length, id), 0, length);
        writer.flush();
      };
      send(100);
      assert.equal(socket.bytesWritten, 0);
      while (socket.writableLength === 0) send(15_001);
      for (const length of [100, 20_000, 100]) send(length);
      await until('all frames', () => got.length === sent.length);
      assert.deepEqual(got, sent);
    } finally {
      socket.destroy();
      server.stop();
    }
  });
});

function frame(id: number, length: number): Buffer {
  const bytes = Buffer.alloc(8 + length, id + 1);
  bytes.writeUInt32LE(length, 0);
  bytes.writeUInt32LE(id, 4);
  return bytes;
}
