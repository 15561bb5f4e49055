import { deepEqual, equal, ok, throws } from 'node:assert/strict';
import * as fc from 'fast-check';
import { findDataError } from '../../src/base/data.ts';
import { parseExactJson } from '../../src/base/parse-json.ts';
import { findDataErrorInSlices, parseExactJsonInSlices, parseJsonInSlices } from '../../src/base/sliced-json.ts';
import { finishNow } from '../../src/base/time/slices.ts';
import { fuzzRuns } from '../fuzz-runs.ts';

/** The text of the value shows the order of its fields too. */
function outcomeOf(parse: () => unknown): unknown {
  try {
    const value = parse();
    return [value, JSON.stringify(value)];
  } catch (error) {
    ok(error instanceof SyntaxError, String(error));
    return 'refused';
  }
}

function compare(text: string, pieceLength: number): void {
  deepEqual(
    outcomeOf(() => finishNow(parseJsonInSlices(text, pieceLength))),
    outcomeOf(() => JSON.parse(text)),
  );
}

const space = fc.constantFrom('', '', ' ', '\n\t');
const name = fc.constantFrom('"a"', '"b"', '"1"', '"__proto__"', String.raw`"\\"`, String.raw`"\":,]}[{"`);
const { json } = fc.letrec<{ json: string; list: string; object: string }>((tie) => ({
  json: fc
    .tuple(
      space,
      fc.oneof({ maxDepth: 4 }, fc.oneof(name, fc.constantFrom('-1.5', 'null')), tie('list'), tie('object')),
      space,
    )
    .map((parts) => parts.join('')),
  list: fc.array(tie('json'), { maxLength: 4 }).map((items) => `[${items.join(',')}]`),
  object: fc
    .array(fc.tuple(space, name, space, fc.constant(':'), tie('json')), { maxLength: 4 })
    .map((fields) => `{${fields.map((parts) => parts.join('')).join(',')}}`),
}));

describe('sliced JSON parsing', () => {
  it('matches JSON.parse, including for malformed input', async () => {
    const added = fc.constantFrom('', ',', ':', '[', ']', '{', '}', '"', '\\', '1', '\u00A0', '[]', ',,');
    const property = fc.property(
      json,
      fc.nat(30),
      fc.tuple(fc.nat(), fc.nat(2), added),
      (text, length, [place, cut, sign]) => {
        const at = place % (text.length + 1);
        compare(text, length);
        compare(text.slice(0, at) + sign + text.slice(at + cut), length);
      },
    );
    await fc.assert(property, fuzzRuns(1000));
  });

  it('pauses within a wide object at any depth', () => {
    const wide = Object.fromEntries(Array.from({ length: 1000 }, (_, at) => [`f${at}`, 1]));
    ok([...parseJsonInSlices(JSON.stringify({ value: [wide] }), 500)].length > 15);
  });

  it('passes every field to the callback in a small chunk, with the depth of that chunk', () => {
    const wide = Object.fromEntries(Array.from({ length: 1000 }, (_, at) => [`f${at}`, 1]));
    const names: string[] = [];
    const work = parseJsonInSlices(JSON.stringify({ value: [wide] }), 500, (piece, depth) => {
      const keys = Object.keys(piece ?? {});
      ok(keys.length < 100);
      if (depth === 2) names.push(...keys);
    });
    finishNow(work);
    deepEqual(names, Object.keys(wide));
  });

  it('accepts at most 1,000 levels of nesting', () => {
    const parse = (depth: number): unknown => finishNow(parseJsonInSlices('['.repeat(depth) + ']'.repeat(depth), 99));
    equal(JSON.stringify(parse(1000)).length, 2000);
    throws(() => parse(1001), RangeError);
  });
});

describe('sliced parsing of JSON with long integers', () => {
  it('matches unsliced parsing', async () => {
    const long = '12345678901234567890';
    const part = fc.constantFrom(
      long,
      `-${long}`,
      `"${long}"`,
      `"\\\\"`,
      `"\\" ${long}"`,
      `0.${long}`,
      `${long}e2`,
      '7',
    );
    const property = fc.property(fc.array(part), fc.integer({ min: 1, max: 60 }), (parts, length) => {
      const text = `{"a":[${parts.join(',')}]}`;
      deepEqual(finishNow(parseExactJsonInSlices(text, length)), parseExactJson(text));
    });
    await fc.assert(property, fuzzRuns(200));
    throws(() => finishNow(parseExactJsonInSlices(`{${long}:1}`)), SyntaxError);
  });

  it('also pauses during the second pass', () => {
    const count = (last: string): number => [...parseExactJsonInSlices(`[${'1,'.repeat(5000)}${last}]`, 500)].length;
    ok(count('12345678901234567890') > 1.9 * count('1'));
  });
});

describe('the sliced search for non-data values in parsed JSON', () => {
  it('matches the unsliced search', () => {
    const deep = (levels: number): string => `{"a":[1,${'['.repeat(levels - 2)}${']'.repeat(levels - 2)}]}`;
    for (const text of ['1', 'null', '[{"a":[null,{"__proto__":1}]}]', '{"a":{"b":2}}', deep(64), deep(65)]) {
      const value: unknown = JSON.parse(text);
      deepEqual(finishNow(findDataErrorInSlices(value)), findDataError(value));
    }
  });

  it('pauses within an object with many fields', () => {
    const wide = Object.fromEntries(Array.from({ length: 33_000 }, (_, at) => [at, 1]));
    equal([...findDataErrorInSlices(wide)].length, 2);
  });
});
