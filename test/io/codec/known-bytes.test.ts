import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { must } from '../../../src/base/assert.ts';
import { ByteWriter } from '../../../src/base/bytes.ts';
import { finishNow } from '../../../src/base/time/slices.ts';
import { packKnown, rememberBytes } from '../../../src/io/codec/known-bytes.ts';
import { createMsgpackCodec } from '../../../src/io/codec/msgpack-codec.ts';
import { packInSlices } from '../../../src/io/codec/sliced-writer.ts';
import { ValueSnapshot } from '../../../src/io/codec/value-snapshot.ts';
import { fuzzRuns } from '../../fuzz-runs.ts';

const codec = createMsgpackCodec();

/** A heavy value as a decoder gives it. */
function remember(form: 'plain' | 'records' = 'records') {
  const value = { list: [{ at: 70 }, { at: 71 }], text: 'x'.repeat(1_100_000) };
  const bytes = form === 'plain' ? codec.encode(value) : must(finishNow(packInSlices(value)), 'bytes').bytes;
  finishNow(rememberBytes(value, bytes, false));
  return { value, bytes };
}

describe('the cached bytes of a large value', () => {
  it('match the output of every node-to-node encoder', () => {
    const { value, bytes } = remember();
    const plain = createMsgpackCodec({ codeGeneration: false });
    const lane = codec.createEncoder(new Set(codec.capabilities));
    for (const encoder of [codec, lane, plain.createEncoder(new Set())]) assert.equal(encoder.encode(value), bytes);
    const writer = new ByteWriter(16);
    lane.encodeInto?.(value, writer);
    assert.ok(Buffer.compare(writer.view(), bytes) === 0 && lane.needed === 0);
  });

  for (const form of ['plain', 'records'] as const) {
    it(`are embedded in a small message in the form ${form}`, () => {
      const { value } = remember(form);
      const message = { id: 70, before: { at: 1 }, event: { value, at: new Date(5) }, after: [{ at: 2 }, undefined] };
      assert.deepEqual(codec.decode(must(packKnown(message), 'bytes')), message);
    });
  }

  it('are not used after a program has changed the value', () => {
    const { value } = remember();
    must(value.list[1], 'an item').at = 5;
    assert.deepEqual(codec.decode(codec.encode(value)), value);
  });

  it('are looked up without calling a getter, which may return something else next time', () => {
    const { value } = remember();
    let reads = 0;
    const message = Object.defineProperty({ value }, 'count', { get: () => (reads += 1), enumerable: true });
    assert.deepEqual([packKnown(message), reads], [undefined, 0]);
  });

  it('are not used in a message that is large, too deep or not data', () => {
    const { value } = remember();
    const nest = (levels: number): unknown => (levels === 0 ? value : [nest(levels - 1)]);
    const wrong = { get: () => assert.fail('a getter'), enumerable: true };
    const messages = [
      [value, ...Array.from({ length: 300 })],
      nest(62),
      [value, () => 1],
      [value, new URL('http://localhost')],
      Object.defineProperty({ value }, 'wrong', wrong),
    ];
    assert.deepEqual(
      messages.filter((message) => packKnown(message) !== undefined),
      [],
    );
    assert.deepEqual(codec.decode(must(packKnown(nest(61)), 'bytes')), nest(61));
  });

  it('are copied if the buffer is borrowed, and are not stored for a small value', () => {
    const [light, heavy] = [{ a: 1 }, ['x'.repeat(1_100_000)]];
    for (const value of [light, heavy]) {
      const bytes = codec.encode(value);
      finishNow(rememberBytes(value, bytes, true));
      bytes.fill(0);
    }
    assert.equal(packKnown(light), undefined);
    assert.deepEqual(codec.decode(must(packKnown(heavy), 'bytes')), heavy);
  });

  it('expire when unused even if a program retains the value, but not while they are used @slow', () => {
    const { value, bytes } = remember();
    const packOthers = (count: number): void => {
      for (let left = count; left > 0; left -= 1) packKnown([]);
    };
    for (let round = 0; round < 2; round += 1) {
      packOthers(1_100_000);
      assert.ok(packKnown(value) === bytes);
    }
    packOthers(2_000_000);
    assert.ok(packKnown(value) === undefined);
  });

  it('are evicted by many newer ones', () => {
    const { value } = remember();
    const bytes = new Uint8Array(34_000_000);
    const newer = Array.from({ length: 3 }, () => [value.text]);
    for (const one of newer) finishNow(rememberBytes(one, bytes, false));
    assert.deepEqual([packKnown(value), packKnown(newer.at(-1)) === bytes], [undefined, true]);
  });
});

describe('a large string', () => {
  const text = 'ä'.repeat(1_100_000);
  const createLane = () => codec.createEncoder(new Set(codec.capabilities));

  it('has its bytes cached, also for a small message, until the next one replaces it', () => {
    const bytes = must(finishNow(packInSlices(text)), 'bytes').bytes;
    finishNow(rememberBytes(text, bytes, false));
    assert.ok(codec.encode(text) === bytes && createLane().encode(text) === bytes);
    const message = { kind: 'answer', value: text, again: [text] };
    assert.deepEqual(codec.decode(must(packKnown(message), 'bytes')), message);
    const other = `${text.slice(1)}ö`;
    assert.ok(packKnown(other) === undefined);
    finishNow(rememberBytes(other, codec.encode(other), true));
    assert.ok(packKnown(text) === undefined && codec.decode(must(packKnown(other), 'bytes')) === other);
  });

  it('needs no lane definitions, so that its receiver can decode it in slices', () => {
    const [lane, writer, unknown] = [createLane(), new ByteWriter(16), `${text}!`];
    for (let count = 0; count < 3; count += 1) lane.encode({ at: [{ count }] });
    lane.encodeInto?.(unknown, writer);
    for (const bytes of [writer.view(), lane.encode(unknown)]) assert.ok(codec.decode(bytes) === unknown);
    assert.equal(lane.needed, 0);
  });
});

/** All lists, objects and other things with parts or content. */
function listObjects(value: unknown): object[] {
  if (typeof value !== 'object' || value === null) return [];
  if (ArrayBuffer.isView(value)) return value.byteLength === 0 ? [] : [value];
  const parts: unknown[] = value instanceof Map || value instanceof Set ? [...value.values()] : Object.values(value);
  return [value, ...parts.flatMap(listObjects)];
}

function change(part: object, isRemoving: boolean): void {
  const [key] = part instanceof Map || part instanceof Set ? part.keys() : Object.keys(part);
  if (part instanceof Date) part.setTime(part.getTime() === 0 ? 1 : 0);
  else if (ArrayBuffer.isView(part)) {
    const view = new DataView(part.buffer, part.byteOffset);
    view.setUint8(0, view.getUint8(0) ^ 1);
  } else if (part instanceof Map || part instanceof Set) {
    if (isRemoving && part.size > 0) part.delete(key);
    else if (part instanceof Map) part.set(key, {});
    else part.add({});
  } else if (!isRemoving || key === undefined) Reflect.set(part, key ?? 0, {});
  else if (Array.isArray(part)) part.pop();
  else Reflect.deleteProperty(part, key);
}

describe('a snapshot of a value', function () {
  this.timeout(600_000);

  it('matches until a part is changed, added or removed @slow', async () => {
    const anything = fc.anything({
      key: fc.string().filter((key) => key !== '__proto__'),
      withBigInt: true,
      withMap: true,
      withSet: true,
      withDate: true,
      withTypedArray: true,
    });
    const property = fc.property(anything, fc.nat(), fc.boolean(), (given, at, isRemoving) => {
      const value = [codec.decode(codec.encode(given))];
      const snapshot = finishNow(ValueSnapshot.take(value));
      assert.ok(snapshot.matches(value) && snapshot.matches(value));
      const parts = listObjects(value);
      change(must(parts[at % parts.length], 'a part'), isRemoving);
      assert.ok(!snapshot.matches(value));
    });
    await fc.assert(property, fuzzRuns(200));
  });

  it('detects swapped parts, a renamed field, and the sign of zero', () => {
    const make = () => ({ mixed: [1, 'a'], counts: [1, 2, 2], zero: 0, fields: { a: 1 } });
    const changes: ((value: ReturnType<typeof make>) => unknown)[] = [
      ({ mixed }) => mixed.push(...mixed.splice(0, 1)),
      ({ counts }) => counts.pop(),
      (value) => (value.zero = -0),
      ({ fields }) => Reflect.deleteProperty(Object.assign(fields, { b: 1 }), 'a'),
    ];
    for (const alter of changes) {
      const value = make();
      const snapshot = finishNow(ValueSnapshot.take(value));
      alter(value);
      assert.ok(!snapshot.matches(value), String(alter));
    }
  });

  it('yields while it is taken', () => {
    assert.ok([...ValueSnapshot.take(Array.from({ length: 70_000 }, () => 1))].length >= 2);
  });
});
