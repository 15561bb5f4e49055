import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { must } from '../../../src/base/assert.ts';
import { finishNow } from '../../../src/base/time/slices.ts';
import type { Codec } from '../../../src/io/codec/api.ts';
import { foreignJsonCodec } from '../../../src/io/codec/json-codec.ts';
import { createMsgpackCodec } from '../../../src/io/codec/msgpack-codec.ts';
import { createPlainMsgpackCodec } from '../../../src/io/codec/plain-msgpack-codec.ts';
import { packInSlices, packPlainInSlices } from '../../../src/io/codec/sliced-writer.ts';
import { fuzzRuns } from '../../fuzz-runs.ts';

const codec = createMsgpackCodec();
const many = <Item>(length: number, make: (at: number) => Item): Item[] => Array.from({ length }, (_, at) => make(at));
const pack = (value: unknown) => must(finishNow(packInSlices(value)), 'a packed value');

function assertSame(given: unknown): void {
  const value = codec.decode(codec.encode(given));
  const { bytes } = pack(value);
  const decoder = codec.createDecoder();
  // As bytes, because a Buffer and a Uint8Array are the same value.
  const wanted = Buffer.from(codec.encode(value));
  assert.ok(wanted.equals(codec.encode(decoder.decode(bytes, 0, bytes.length))));
  assert.ok(wanted.equals(codec.encode(finishNow(must(decoder.decodeInSlices?.(bytes), 'slices')))));
  assertSameBy(codec, value);
}

/** Returns the number of pauses. */
function assertSameBy(by: Codec, value: unknown): number {
  const work = must(by.encodeInSlices?.(value), 'slices');
  let [step, pauses] = [work.next(), 0];
  for (; step.done !== true; step = work.next()) pauses += 1;
  assert.deepEqual(by.decode(Buffer.from(step.value)), by.decode(Buffer.from(by.encode(value))));
  return pauses;
}

describe('encoding in slices', function () {
  this.timeout(600_000);

  it('produces bytes that decode to the same value', async () => {
    const anything = fc.anything({
      key: fc.string().filter((key) => key !== '__proto__'),
      stringUnit: 'grapheme',
      withBigInt: true,
      withMap: true,
      withSet: true,
      withTypedArray: true,
    });
    await fc.assert(
      fc.property(fc.tuple(anything, fc.date({ noInvalidDate: true }), fc.nat(200)), assertSame),
      fuzzRuns(150),
    );
  });

  it('reuses record ids, even inside a record that is still open', () => {
    const kinds = many(100, (at) => ({ [`k${at % 70}`]: at, inner: {} }));
    assertSame([{ kinds, last: 1 }, { kinds, last: 2 }, ...kinds]);
  });

  const values = {
    numbers: () => many(66_000, (at) => at + 0.5),
    objects: () => many(8000, (at) => ({ at, id: 'b1' })),
    fields: () => Object.fromEntries(many(20_000, (at) => [`f${at}`, at])),
    'entries of a Map': () => new Map(many(20_000, (at) => [at, at])),
    'items of a Set': () => new Set(many(40_000, (at) => at)),
    'characters, also if a piece ends inside one': () => `ä${'😀'.repeat(270_000)}`,
  };
  for (const [name, make] of Object.entries(values)) {
    it(`yields between many ${name} @slow`, () => {
      const value = make();
      assert.ok([...packInSlices(value)].length >= 2);
      assertSame(value);
    });
  }

  it('matches the output and errors of the one-step codecs for RSocket clients @slow', () => {
    const [plain, items] = [createPlainMsgpackCodec(), many(9000, (at) => ({ at: 2 ** 40 + at, id: 'b1' }))];
    for (const by of [plain, foreignJsonCodec]) {
      assert.ok(assertSameBy(by, { items, no: undefined }) >= 3);
    }
    const wrong = must(plain.encodeInSlices?.([{ a: [1, () => 1] }]), 'slices');
    assert.throws(() => finishNow(wrong), /\[0\]\.a\[1\]: /);
    assertSameBy(foreignJsonCodec, { items, rare: [new Date(5), 7n, Buffer.from('ab')] });
    const cycle: unknown[] = [];
    cycle.push(cycle);
    assert.throws(() => foreignJsonCodec.encode(cycle), { code: 'invalid-value' });
    assert.throws(() => finishNow(must(foreignJsonCodec.encodeInSlices?.(cycle), 'slices')), { code: 'invalid-value' });
    const rare = [new Map([['a', new Set([2 ** 33, 100])]]), new Date(5), 7n, Buffer.from('ab'), undefined];
    assert.equal(Buffer.compare(finishNow(must(plain.encodeInSlices?.(rare), 'slices')), plain.encode(rare)), 0);
  });

  it('produces valid MessagePack if a program adds or removes parts meanwhile @slow', () => {
    const make = () => ({ list: many(17_000, (at) => at), map: new Map(many(9000, (at) => [`k${at}`, at])) });
    for (const by of [codec, createPlainMsgpackCodec()]) {
      const [grown, shrunk, wider] = [make().list, make().list, make().map];
      const changes = [
        [grown, () => grown.push(1)],
        [shrunk, () => shrunk.pop()],
        [wider, () => wider.set('new', 1)],
      ] as const;
      for (const [value, change] of changes) {
        const work = must(by.encodeInSlices?.(value), 'slices');
        assert.deepEqual([work.next().done, work.next().done], [false, false]);
        change();
        assert.deepEqual(by.decode(finishNow(work)), by.decode(by.encode(value)));
      }
    }
  });

  it('returns undefined for a field name that no node can read', () => {
    const value = [{ ['ä'.repeat(40_000)]: 1 }];
    assert.deepEqual([finishNow(packInSlices(value)), finishNow(packPlainInSlices(value))], [undefined, undefined]);
  });

  it('reports the size that the value has without records', () => {
    const value = { readings: many(1000, (at) => ({ at: 200 + at, sensor: 'b1' })) };
    const { bytes, plainBytes } = pack(value);
    assert.ok(Math.abs(plainBytes - codec.encode(value).length) < 20 && bytes.length < plainBytes / 2);
  });

  it('returns undefined for an object with more fields than a record can have', () => {
    assert.equal(finishNow(packInSlices([Object.fromEntries(many(65_536, (at) => [at, 1]))])), undefined);
  });
});
