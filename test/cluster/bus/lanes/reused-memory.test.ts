import assert from 'node:assert/strict';
import { EventEncoder, releaseEncoded } from '../../../../src/cluster/bus/lanes/event-encoder.ts';
import { must } from '../../../../src/base/assert.ts';
import { eventBytesMax } from '../../../../src/base/limits.ts';
import type { LaneCodec } from '../../../../src/io/codec/api.ts';
import { createMsgpackCodec } from '../../../../src/io/codec/msgpack-codec.ts';
import { collectGarbage } from '../../../collect-garbage.ts';
import { mediumValues } from '../../medium-values.ts';
import { TestCluster } from '../three-nodes.ts';

describe('events of 4 to 16 KiB', () => {
  for (const [kind, make] of Object.entries(mediumValues)) {
    for (const length of [4096, 16_384]) {
      it(`need new memory on the publisher for less than half of their bytes: ${kind}, ${length}`, async () => {
        const buffers = new Set<Uint8Array>();
        const cluster = new TestCluster(1, { codecOf: () => watchedCodec(buffers) });
        await cluster.add('a', 'b');
        let count = 0;
        cluster.bus('b').subscribe('/n', () => void (count += 1));
        await cluster.sim.runAsync(100);
        // One turn of the real event loop, in which no collection takes the free chunks.
        for (let index = 0; index < 2000; index += 1) {
          cluster.bus('a').publish('/n', make(length, index), index % 2 === 0 ? undefined : { key: 'k' });
          if (index % 10 === 9) cluster.sim.run(5);
        }
        await cluster.sim.runAsync(100);
        assert.equal(count, 2000);
        const newBytes = [...buffers].reduce((sum, buffer) => sum + buffer.length, 0);
        assert.ok(newBytes < 1000 * length, `${newBytes} bytes`);
        await cluster.stop();
      });
    }

    it(`stay intact for a peer that needs a resend, while another one acknowledges them: ${kind}`, async () => {
      const cluster = new TestCluster(2);
      await cluster.add('a', 'b', 'c');
      const got = ['b', 'c'].map((name) => {
        const values: unknown[] = [];
        cluster.bus(name).subscribe('/n', ({ value }) => void values.push(value));
        return values;
      });
      await cluster.sim.runAsync(100);
      const values = Array.from({ length: 600 }, (_, index) => make(4096 + ((index * 977) % 12_288), index));
      for (const [index, value] of values.entries()) {
        assert.equal(cluster.bus('a').publish('/n', value).dropped, 0);
        if (index % 200 === 50) cluster.hub.drop('a', 'c');
        if (index % 10 === 9) await cluster.sim.runAsync(index % 200 === 199 ? 1000 : 2);
      }
      await cluster.sim.runAsync(1000);
      assert.deepEqual(got, [values, values]);
      await cluster.stop();
    });
  }
});

describe('a short event that waits for a slow peer', () => {
  const longValues = {
    'went to another peer': () => new Uint8Array(2_000_000),
    'was too large': () => new Uint8Array(eventBytesMax),
  };
  for (const [what, make] of Object.entries(longValues)) {
    it(`does not keep the memory of the next event, which ${what}`, async () => {
      const buffers = new Set<Uint8Array>();
      const encoder = new EventEncoder(watchedCodec(buffers));
      const waiting = encoder.encodePlain('/short', { number: 0 }, 1, false);
      const sendLong = (): void => releaseEncoded(encoder.encodePlain('/long', { number: 0 }, make(), false));
      if (what === 'was too large') assert.throws(sendLong, { code: 'too-large' });
      else sendLong();
      const long = [...buffers].filter((buffer) => buffer !== waiting.bytes).map((buffer) => new WeakRef(buffer));
      buffers.clear();
      await collectGarbage();
      assert.deepEqual(
        long.map((buffer) => buffer.deref()?.length),
        [undefined],
      );
      releaseEncoded(waiting);
    });
  }
});

/** Notes the memory into which events are encoded. */
function watchedCodec(buffers: Set<Uint8Array>): LaneCodec {
  const codec = createMsgpackCodec();
  const createEncoder = codec.createEncoder.bind(codec);
  codec.createEncoder = (capabilities) => {
    const encoder = createEncoder(capabilities);
    const encodeInto = must(encoder.encodeInto?.bind(encoder), 'an encoder that writes in place');
    encoder.encodeInto = (value, writer) => {
      buffers.add(writer.buffer);
      encodeInto(value, writer);
      buffers.add(writer.buffer);
    };
    return encoder;
  };
  return codec;
}
