import assert from 'node:assert/strict';
import { findShortJson, stringifyInSlices, toJsonInSlices } from '../../../src/io/codec/json-writer.ts';
import { toJson } from '../../../src/base/plain-json.ts';
import { bytesToText } from '../../../src/base/text.ts';
import { finishNow } from '../../../src/base/time/slices.ts';

const many = <Item>(length: number, make: (at: number) => Item): Item[] => Array.from({ length }, (_, at) => make(at));
const leaves: readonly unknown[] = [
  [null, undefined, true, -0, 1.5, Number.NaN, 2n ** 70n, '', [], {}, new Date(5), new Date(Number.NaN)],
  ['"\n😀'.repeat(40), `a${'😀'.repeat(40)}\ud800`, () => 1, Symbol('s'), { toJSON: () => undefined }, { toJSON: 1 }],
  [Buffer.alloc(50, 7), new Uint8Array(31).fill(250), new Float32Array(9), new BigInt64Array(3), new Error('e')],
  [new DataView(new ArrayBuffer(40)), new ArrayBuffer(4), JSON.parse('{"__proto__":[1,2,3,4,5],"7":1}')],
].flat();

function makeValue(draw: (below: number) => number, depth: number): unknown {
  const kind = depth === 0 ? 0 : draw(5);
  if (kind === 0) return leaves[draw(leaves.length)];
  const items = many(draw(6), () => makeValue(draw, depth - 1));
  if (kind === 1) return items;
  if (kind === 2) return new Set(items);
  const fields = items.map((item) => [['a"', '3', '1', 'b', 'c'.repeat(200)][draw(5)], item] as const);
  return kind === 3 ? new Map(fields) : Object.fromEntries(fields);
}

/** The text, or the class of the error. */
function attempt(write: () => string): unknown {
  try {
    return write();
  } catch (error) {
    return error?.constructor;
  }
}

describe('stringifyInSlices', () => {
  it('returns the same string or error as JSON.stringify, for any slice size', () => {
    let seed = 1;
    const draw = (below: number): number => (seed = (seed * 48_271) % 2_147_483_647) % below;
    for (let run = 0; run < 400; run += 1) {
      const value = { value: makeValue(draw, 3) };
      const expected = attempt(() => JSON.stringify(value));
      for (const steps of [1, 7, 40]) {
        assert.equal(
          attempt(() => bytesToText(finishNow(stringifyInSlices(value, steps)))),
          expected,
        );
      }
    }
  });

  it('yields within a long byte array', () => {
    for (const bytes of [new Uint8Array(6000), Buffer.alloc(6000)]) {
      assert.ok([...stringifyInSlices({ bytes }, 100)].length > 50);
    }
  });
});

describe('toJson', () => {
  it('writes the bytes of an ArrayBuffer and of a DataView', () => {
    const { buffer } = Uint8Array.of(1, 2, 3);
    assert.equal(toJson([buffer, new DataView(buffer, 1, 1)]), '[{"base64":"AQID"},{"base64":"Ag=="}]');
  });
});

describe('toJsonInSlices', () => {
  it('returns the same string as toJson, for any slice size @slow', () => {
    let seed = 1;
    const draw = (below: number): number => (seed = (seed * 48_271) % 2_147_483_647) % below;
    for (let run = 0; run < 400; run += 1) {
      const value = { value: makeValue(draw, 3) };
      for (const steps of [1, 7, 40]) assert.equal(finishNow(toJsonInSlices(value, steps)), toJson(value));
      assert.equal(findShortJson(value), toJson(value));
    }
  });

  for (const [name, make] of Object.entries({
    objects: () => many(3000, () => ({})),
    fields: () => Object.fromEntries(many(3000, (at) => [`f${at}`, at])),
    entries: () => new Map(many(3000, (at) => [at, at])),
    text: () => 'a'.repeat(100_000),
    bytes: () => Buffer.alloc(30_000),
    'bytes of an ArrayBuffer': () => new ArrayBuffer(30_000),
    'bytes of a DataView': () => new DataView(new ArrayBuffer(30_000)),
    'typed numbers': () => new Float64Array(3000),
  })) {
    it(`yields within many ${name}`, () => {
      assert.ok([...toJsonInSlices({ event: { value: make() } }, 100)].length > 50);
    });
  }

  it('skips the fast path for a long value, and writes undefined as null', () => {
    assert.equal(findShortJson(many(20_000, () => 1)), undefined);
    assert.equal(findShortJson(undefined), 'null');
  });

  it('refuses a value that contains itself', () => {
    const circle: unknown[] = [];
    circle.push(circle, circle);
    assert.throws(() => finishNow(toJsonInSlices(circle, 50)), TypeError);
  });
});
