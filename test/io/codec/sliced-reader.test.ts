import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { readField } from '../../../src/base/errors.ts';
import { must } from '../../../src/base/assert.ts';
import { finishNow } from '../../../src/base/time/slices.ts';
import { createMsgpackCodec } from '../../../src/io/codec/msgpack-codec.ts';
import { findDecodedSize } from '../../../src/io/codec/sliced-reader.ts';

const runs = { seed: Number(process.env['FUZZ_SEED'] ?? 1), numRuns: Number(process.env['FUZZ_RUNS'] ?? 150) };
const many = <Item>(length: number, make: (at: number) => Item): Item[] => Array.from({ length }, (_, at) => make(at));

/** The value in each form that an edge sends, and a decoder that has the definitions. */
function send(value: unknown, heapBytesMax?: number) {
  const codec = createMsgpackCodec();
  return [codec.capabilities, []].flatMap((capabilities) => {
    const [encoder, decoder] = [codec.createEncoder(new Set(capabilities)), codec.createDecoder(heapBytesMax)];
    const forms = new Map([codec.encode(value), ...many(12, () => encoder.encode(value))].map((one) => [one[0], one]));
    for (let at = 0; at < encoder.definitionCount; at += 1) decoder.define(encoder.definition(at));
    const inSlices = (bytes: Uint8Array) => must(decoder.decodeInSlices?.(bytes), 'slices');
    const atOnce = (bytes: Uint8Array): unknown => decoder.decode(bytes, 0, bytes.length);
    return Array.from(forms.values(), (bytes) => ({ bytes, inSlices, atOnce }));
  });
}

/** As bytes, because two invalid dates are not equal. */
function attempt(decode: () => unknown): unknown {
  try {
    return createMsgpackCodec().encode(decode());
  } catch (error) {
    return readField(error, 'code');
  }
}

describe('decoding in slices', function () {
  this.timeout(600_000);
  const anything = fc.anything({
    key: fc.string().filter((key) => key !== '__proto__'),
    stringUnit: 'grapheme',
    withBigInt: true,
    withMap: true,
    withSet: true,
    withTypedArray: true,
  });
  const values = fc
    .tuple(anything, fc.date({ noInvalidDate: true }))
    .map(([value, at]) => ({ kind: 'event', value, at }));

  it('matches decoding in one step, and refuses at the same memory limit @slow', async () => {
    const forms = new Set<unknown>();
    const property = fc.property(values, fc.integer({ min: 300, max: 3000 }), (value, heapBytesMax) => {
      for (const { bytes, inSlices, atOnce } of send(value)) {
        forms.add(bytes[0]);
        assert.deepEqual(finishNow(inSlices(bytes)), atOnce(bytes));
      }
      for (const { bytes, inSlices, atOnce } of send(value, heapBytesMax)) {
        assert.deepEqual(
          attempt(() => finishNow(inSlices(bytes))),
          attempt(() => atOnce(bytes)),
        );
      }
    });
    await fc.assert(property, runs);
    assert.deepEqual(forms, new Set([0, 1, 2, 3]));
  });

  it('accepts no corrupt bytes that decoding in one step refuses @slow', async () => {
    const property = fc.property(values, fc.nat(), fc.nat(255), (value, place, byte) => {
      for (const { bytes, inSlices, atOnce } of send(value)) {
        for (const damaged of [bytes.with(place % bytes.length, byte), bytes.subarray(0, place % bytes.length)]) {
          const outcome = attempt(() => finishNow(inSlices(damaged)));
          const whole = attempt(() => atOnce(damaged));
          assert.ok(outcome === 'invalid-value' || (outcome instanceof Uint8Array && whole instanceof Uint8Array));
        }
      }
    });
    await fc.assert(property, runs);
  });

  it('reports the size that a large value has without records, in any encoding', () => {
    const value = many(5000, (at) => ({ at, id: 'b1', value: 1.5 }));
    for (const { bytes, inSlices } of send({ kind: 'event', value })) {
      const size = findDecodedSize(readField(finishNow(inSlices(bytes)), 'value'));
      // With records, the numbers from 64 to 127 take one more byte.
      assert.ok(Math.abs(Number(size) - createMsgpackCodec().encode(value).length) <= 64);
    }
  });

  const large = {
    numbers: () => many(70_000, (at) => at),
    readings: () => many(5000, (at) => ({ at, id: 'b1', value: 1.5 })),
    entries: () => new Map(many(10_000, (at) => [at, at])),
    characters: () => 'aä€😀'.repeat(60_000),
  };
  for (const [name, make] of Object.entries(large)) {
    it(`yields within many ${name}`, () => {
      const value = { kind: 'event', value: make() };
      for (const { bytes, inSlices } of send(value)) {
        assert.ok([...inSlices(bytes)].length >= 2);
        assert.deepEqual(finishNow(inSlices(bytes)), value);
      }
    });
  }
});
