import assert from 'node:assert/strict';
import { BodySlab } from '../../../../src/cluster/bus/lanes/body-slab.ts';
import { collectGarbage, collectGarbageNow } from '../../../collect-garbage.ts';

describe('the memory of queued events', () => {
  it('is shared by short events in chunks of 8 KiB', () => {
    const slab = new BodySlab();
    const chunks = write(slab, 200, 100);
    assert.deepEqual(
      [...chunks].map((chunk) => chunk.length),
      [8192, 8192, 8192],
    );
  });

  it('is reused only after its last holder has released it', () => {
    const slab = new BodySlab();
    const open = slab.borrow();
    open.writer.bytes(new Uint8Array(100).fill(1));
    const { buffer } = open.writer;
    const chunk = slab.giveBack(open, 100);
    chunk.hold();
    write(slab, 100, 500, false);
    chunk.release();
    write(slab, 100, 500, false);
    assert.ok(buffer.subarray(0, 100).every((byte) => byte === 1));
    chunk.release();
    assert.ok(write(slab, 100, 500, false).has(buffer));
  });

  it('is freed by a full garbage collection when nobody holds it', async () => {
    const slab = new BodySlab();
    const { chunk } = slab.borrow();
    chunk.release();
    await collectGarbage();
    assert.notEqual(slab.borrow().chunk, chunk);
  });

  it('is not cached beyond 8 MiB without holders, even within one turn', () => {
    const slab = new BodySlab();
    collectGarbageNow();
    const before = process.memoryUsage().arrayBuffers;
    releaseAll(slab, 8000);
    // The second collection waits until the first one has freed its memory.
    collectGarbageNow();
    collectGarbageNow();
    const keptBytes = process.memoryUsage().arrayBuffers - before;
    assert.ok(keptBytes <= 16_777_216, `${keptBytes} bytes`);
  });

  it('grows with the events up to 64 KiB, so that several fit without moving, and shrinks again', () => {
    const slab = new BodySlab();
    write(slab, 4096, 4);
    const long = write(slab, 4096, 40);
    assert.ok([...long].every((chunk) => chunk.length > 30_000 && chunk.length <= 65_536));
    assert.ok(long.size <= 7, `${long.size} chunks`);
    write(slab, 100_000, 2);
    const [longest] = write(slab, 100_000, 1);
    assert.ok(longest !== undefined && longest.length <= 102_400);
    const after = [...write(slab, 100, 20_000)];
    assert.equal(after.at(-1)?.length, 8192);
  });

  it('uses small chunks for short events after a very long one, because a lane would drop all but one', () => {
    const slab = new BodySlab();
    write(slab, 9_000_000, 1);
    assert.deepEqual(
      [...write(slab, 100, 20)].map((chunk) => chunk.length),
      [8192],
    );
  });

  it('shrinks again after an event of just under 1 MiB', () => {
    const slab = new BodySlab();
    write(slab, 1_048_540, 1);
    assert.equal([...write(slab, 100, 20_000)].at(-1)?.length, 8192);
  });

  it('stays small for short events after a long one, because a lane counts whole chunks', () => {
    const slab = new BodySlab();
    write(slab, 1_000_000, 1);
    const bytes = [...write(slab, 100, 1000)].reduce((sum, { length }) => sum + length, 0);
    assert.ok(bytes < 1_400_000, `${bytes} bytes`);
  });

  it('provides a new writer if the previous one was not returned', () => {
    const slab = new BodySlab();
    const first = slab.borrow();
    assert.notEqual(slab.borrow(), first);
  });
});

function releaseAll(slab: BodySlab, count: number): void {
  for (const { chunk } of Array.from({ length: count }, () => slab.borrow())) chunk.release();
}

/** Writes events and returns the chunks that contain them. */
function write(slab: BodySlab, eventBytes: number, count: number, isHeld = true): Set<Uint8Array> {
  const chunks = new Set<Uint8Array>();
  for (let index = 0; index < count; index += 1) {
    const open = slab.borrow();
    open.writer.bytes(new Uint8Array(eventBytes));
    const chunk = slab.giveBack(open, eventBytes);
    chunks.add(chunk.bytes);
    if (!isHeld) chunk.release();
  }
  return chunks;
}
