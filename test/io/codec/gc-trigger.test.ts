import assert from 'node:assert/strict';
import { GCProfiler, getHeapStatistics } from 'node:v8';
import { createRawCodec, decodeData } from '../../../src/cluster/rpc/raw-codec.ts';
import { PayloadView } from '../../../src/base/payload-view.ts';
import { createMsgpackCodec } from '../../../src/io/codec/msgpack-codec.ts';

const length = 16_384;
const count = 2000;

describe('the garbage collection trigger', () => {
  const values = {
    bytes: new Uint8Array(length),
    'bytes in an object': { data: new Uint8Array(length) },
    'a Buffer in a list': [Buffer.alloc(length)],
    'a typed array': new Float64Array(length / 8),
  };
  for (const [kind, value] of Object.entries(values)) {
    it(`fills the young generation when a lane decodes ${kind}`, () => {
      const codec = createMsgpackCodec();
      for (const bytes of [codec.encode(value), codec.createEncoder(new Set()).encode(value)]) {
        const decoder = codec.createDecoder();
        assertCollected(() => decoder.decode(bytes, 0, bytes.length));
      }
    });
  }

  it('fills the young generation for the bytes of a raw call', () => {
    const codec = createRawCodec();
    const payload = new PayloadView().set(new Uint8Array(length), 0, 0, length);
    assertCollected(() => decodeData(codec, payload));
  });

  it('allocates nothing extra for a string, which is already on the heap', () => {
    const codec = createMsgpackCodec();
    const bytes = codec.encode('a'.repeat(length));
    assert.ok(countHeapBytes(() => codec.decode(bytes)) < 1.4 * length);
  });
});

function assertCollected(decode: () => unknown): void {
  const heapBytes = countHeapBytes(decode);
  assert.ok(heapBytes > length / 2 && heapBytes < 2 * length, `${heapBytes} bytes of the heap for each value`);
}

/** The bytes that one call takes from the heap. */
function countHeapBytes(run: () => unknown): number {
  const profiler = new GCProfiler();
  const before = getHeapStatistics().used_heap_size;
  profiler.start();
  for (let index = 0; index < count; index += 1) run();
  let bytes = getHeapStatistics().used_heap_size - before;
  for (const { beforeGC, afterGC } of profiler.stop().statistics) {
    bytes += beforeGC.heapStatistics.usedHeapSize - afterGC.heapStatistics.usedHeapSize;
  }
  return bytes / count;
}
