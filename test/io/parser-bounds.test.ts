/** The parsers on our ports, with any bytes in any pieces. Work is counted in bytes that are copied or searched, and memory in what is kept. */
import assert from 'node:assert/strict';
import type { IncomingMessage } from 'node:http';
import { PassThrough } from 'node:stream';
import * as fc from 'fast-check';
import { generate } from 'mqtt-packet';
import { RequestBody } from '../../src/console/request-body.ts';
import { readJson } from '../../src/console/read-input.ts';
import { readField } from '../../src/base/errors.ts';
import { isJsonTooDense } from '../../src/base/json-size.ts';
import { textToBytes } from '../../src/base/text.ts';
import type { Framing } from '../../src/features/devices/api/device.ts';
import type { ComponentContext } from '../../src/features/devices/network/clients/component-context.ts';
import { BlockTransfers } from '../../src/features/devices/network/coap/block-transfers.ts';
import { Framer } from '../../src/features/devices/network/framing/framer.ts';
import { findJson } from '../../src/features/devices/protocols/payloads.ts';
import { createMsgpackCodec } from '../../src/io/codec/msgpack-codec.ts';
import { PacketFramer } from '../../src/io/mqtt/machine/packet-framer.ts';
import { readPacket } from '../../src/io/mqtt/machine/read-packet.ts';
import { Simulator } from '../../src/testing/simulator.ts';
import { fuzzRuns, mutated } from '../fuzz-runs.ts';

const runs = fuzzRuns();

/** A buffer that doubles copies each byte a few times. A parser that starts again with each piece does so hundreds of times. */
const stepsPerByteMax = 8;
const pieceBytes = fc.constantFrom(1, 2, 7, 100, 5000);

/** Counts the bytes that `run` copies or searches. */
function countSteps(run: () => void): number {
  const shared: Uint8Array = Object.getPrototypeOf(Uint8Array.prototype);
  let steps = 0;
  const counting = {
    set(this: Uint8Array, source: ArrayLike<number>, at?: number): void {
      steps += source.length;
      shared.set.call(this, source, at);
    },
    slice(this: Uint8Array, start?: number, end?: number): Uint8Array {
      const copy = shared.slice.call(this, start, end);
      steps += copy.length;
      return copy;
    },
    indexOf(this: Uint8Array, byte: number, from = 0): number {
      const at = shared.indexOf.call(this, byte, from);
      steps += (at < 0 ? this.length : at + 1) - from;
      return at;
    },
  };
  Object.assign(Uint8Array.prototype, counting);
  try {
    run();
  } finally {
    for (const name of Object.keys(counting)) Reflect.deleteProperty(Uint8Array.prototype, name);
  }
  return steps;
}

function assertLinear(bytes: number, run: () => void): void {
  const steps = countSteps(run);
  assert.ok(steps <= stepsPerByteMax * bytes, `${steps} steps for ${bytes} bytes`);
}

function cut(bytes: Uint8Array, size: number): Uint8Array[] {
  return Array.from({ length: Math.ceil(bytes.length / size) }, (_, at) => bytes.subarray(at * size, (at + 1) * size));
}

function countParts(value: unknown): number {
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return 1;
  const parts: unknown[] = value instanceof Map || value instanceof Set ? [...value.values()] : Object.values(value);
  return parts.reduce<number>((sum, part) => sum + countParts(part), 1);
}

describe(`the network-facing parsers (seed ${runs.seed})`, function suite() {
  this.timeout(60_000 + runs.numRuns * 50);

  it('are measured by a step count that detects quadratic work', () => {
    const whole = new Uint8Array(100);
    assert.throws(() => assertLinear(100, () => void whole.map((_, at) => whole.slice(0, at).length)), /steps/);
  });

  it('buffer at most one MQTT packet, and create no more parts than it has bytes @slow', async () => {
    const packets = fc.oneof(
      fc
        .nat(3000)
        .map((size) =>
          generate({ cmd: 'publish', topic: 'a', payload: 'x'.repeat(size), qos: 0, dup: false, retain: false }),
        ),
      fc
        .nat(200)
        .map((count) =>
          generate({ cmd: 'unsubscribe', messageId: 1, unsubscriptions: Array.from({ length: count + 1 }, () => 'a') }),
        ),
      fc.nat(200).map((count) =>
        generate({
          cmd: 'subscribe',
          messageId: 1,
          subscriptions: Array.from({ length: count + 1 }, () => ({ topic: 'a', qos: 0 })),
        }),
      ),
    );
    const streams = mutated(fc.array(packets, { minLength: 1, maxLength: 3 }).map((all) => Buffer.concat(all)));
    const take = (bytes: Uint8Array): 'more' => {
      const packet = readPacket(bytes, 4, false, 100);
      assert.ok(countParts(packet) <= 10 + 2 * bytes.length);
      if (typeof packet === 'object' && 'filters' in packet) assert.ok(packet.filters.length <= 100);
      return 'more';
    };
    const property = fc.property(streams, pieceBytes, (bytes, size) => {
      const framer = new PacketFramer(2000);
      assertLinear(bytes.length, () => {
        for (const piece of cut(bytes, size)) {
          if (framer.push(piece, take) !== 'more') return;
          assert.ok(framer.bufferedBytes <= 2005);
        }
      });
    });
    await fc.assert(property, runs);
  });

  it('buffer less than one device frame @slow', async () => {
    const framings = fc.constantFrom<Framing>(
      { delimiter: '\r\n' },
      { delimiter: 'aab' },
      { size: 900 },
      { length: { bytes: 2 } },
    );
    const streams = mutated(
      fc.tuple(fc.nat(3000), fc.constantFrom(0, 3, 13, 97)).map(([size, byte]) => new Uint8Array(size + 1).fill(byte)),
    );
    const property = fc.property(framings, streams, pieceBytes, (framing, bytes, size) => {
      const framer = new Framer(framing, 2000);
      assertLinear(bytes.length, () => {
        for (const piece of cut(bytes, size)) {
          if (framer.push(piece, (frame) => assert.ok(frame.length <= 2000)) !== undefined) return;
          assert.ok(framer.waitingBytes <= 2003);
        }
      });
    });
    await fc.assert(property, runs);
  });

  it('reassemble CoAP blocks up to the limit, in any order', async () => {
    const clock = new Simulator({ seed: 1 });
    const context = {
      clock,
      settings: { messageBytesMax: 1000 },
      reportRefusal: () => undefined,
      reportDrop: () => undefined,
    } as unknown as ComponentContext;
    const property = fc.property(
      fc.nat(100),
      fc.constantFrom(16, 64),
      fc.array(fc.nat(100), { maxLength: 2 }),
      (last, size, wrong) => {
        const transfers = new BlockTransfers(context);
        let answer: unknown;
        assertLinear((last + 1) * size, () => {
          for (let at = 0; at <= last; at += 1) {
            const index = at === wrong[0] ? (wrong[1] ?? 0) : at;
            answer = transfers.upload(
              { key: 'key', from: 'a:1' },
              { index, hasMore: at < last, size },
              new Uint8Array(size),
            );
            if (answer instanceof Uint8Array) assert.ok(answer.length <= 1000);
          }
        });
        if (wrong.length === 0) assert.equal(answer instanceof Uint8Array, (last + 1) * size <= 1000);
      },
    );
    await fc.assert(property, runs);
  });

  it('keep the body of an HTTP request in one buffer, up to the limit', async () => {
    const property = fc.property(fc.nat(3000), pieceBytes, async (length, size) => {
      const request = Object.assign(new PassThrough(), { headers: { 'transfer-encoding': 'chunked' } });
      const read = new RequestBody(request as unknown as IncomingMessage).read(2000);
      assertLinear(length, () => {
        for (const piece of cut(new Uint8Array(length), size)) request.emit('data', piece);
      });
      request.emit('end');
      const body = await read;
      assert.equal(body?.length, length <= 2000 ? length : undefined);
      assert.ok((body?.buffer.byteLength ?? 0) <= 2 * length + 1024);
    });
    await fc.assert(property, runs);
  });

  it('decode no more MessagePack elements than the memory limit allows', async () => {
    const codec = createMsgpackCodec();
    const items = fc.constantFrom<unknown>({}, [], 1, 'a', new Map(), new Set([1]), new Uint8Array(0), { a: [{}] });
    const values = fc
      .tuple(items, fc.nat(400))
      .map(([item, length]) => codec.encode({ list: Array.from({ length }, () => item) }));
    const property = fc.property(mutated(values), (bytes) => {
      let value: unknown;
      try {
        assertLinear(bytes.length, () => void (value = codec.createDecoder(4000).decode(bytes, 0, bytes.length)));
      } catch (error) {
        if (readField(error, 'code') !== 'invalid-value') throw error;
      }
      assert.ok(countParts(value) <= Math.min(bytes.length, 4000 / 16));
    });
    await fc.assert(property, runs);
  });

  it('refuse JSON with too many objects before parsing, but not ordinary readings or brackets in strings', () => {
    const repeat = (item: string, count: number): string => `[${`${item},`.repeat(count)}0]`;
    const dense = repeat('{}', 120_000);
    assert.throws(() => readJson({ body: textToBytes(dense) }), { code: 'too-large' });
    assert.equal(findJson(dense), undefined);
    const ordinary = [repeat('[1,2]', 170_000), repeat('{"t":1}', 130_000), JSON.stringify(`"${dense}`)];
    assert.deepEqual(ordinary.map(isJsonTooDense), [false, false, false]);
  });
});
