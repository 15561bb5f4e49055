import { deepEqual, throws } from 'node:assert/strict';
import * as fc from 'fast-check';
import { losesDigits, parseExactJson, parseJson } from '../../src/base/parse-json.ts';
import { fuzzRuns } from '../fuzz-runs.ts';

describe('parseJson', () => {
  it('round-trips every JavaScript number and preserves all digits with losesDigits', async () => {
    await fc.assert(
      fc.property(fc.bigInt(-(2n ** 72n), 2n ** 72n), fc.string(), (id, text) => {
        const value = [Number(id), `${text}" ${id}`, Number(id) / 7];
        deepEqual(parseExactJson(JSON.stringify(value), undefined, losesDigits), value);
        deepEqual(String(parseExactJson(String(id), undefined, losesDigits)), String(id));
      }),
      fuzzRuns(),
    );
  });

  it('preserves the digits of every integer, and leaves strings and other numbers unchanged', async () => {
    const integer = fc.bigInt(-(2n ** 70n), 2n ** 70n);
    await fc.assert(
      fc.property(integer, fc.string(), fc.double({ noNaN: true, noDefaultInfinity: true }), (id, text, double) => {
        const given = `\\"${text} nan ${id}\\`;
        const json = `{"text":${JSON.stringify(given)},"ids":[${id}],"double":${double.toExponential()},"none":-nan}`;
        const ids = [Number.isSafeInteger(Number(id)) ? Number(id) : String(id)];
        deepEqual(parseJson(json), { text: given, ids, double: double + 0, none: null });
      }),
      fuzzRuns(500),
    );
  });

  it('rejects invalid JSON and excessive nesting', () => {
    for (const text of ['nan', '{"a":nano}', '{12345678901234567890:1}', '[1,]']) {
      throws(() => parseJson(text), SyntaxError);
    }
    deepEqual(parseJson('[[NaN,Infinity]]', 2), [[null, null]]);
    throws(() => parseJson('[1e30,[[]]]', 2), RangeError);
  });
});
