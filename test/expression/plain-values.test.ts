import assert from 'node:assert/strict';
import { runInNewContext } from 'node:vm';
import { toData, toReadable } from '../../src/expression/plain-values.ts';

const plain = { list: [{ at: 1, level: Number.NaN }, null], wave: new Float32Array(2), tags: new Set(['a']) };

describe('the conversions of expressions', () => {
  it('return the same value if there is nothing to convert', () => {
    assert.equal(toData(plain), plain);
    const withMap = { ...plain, map: new Map([[1, 2]]) };
    assert.equal(toReadable(withMap), withMap);
  });

  it('copy only the path to a change, and do not mutate the input', () => {
    const given = { all: plain, counts: [0.5, 1n, 2n ** 60n] };
    const data = toData(given);
    assert.deepEqual(data, { all: plain, counts: [0.5, 1, 2n ** 60n] });
    assert.equal(Reflect.get(data as object, 'all'), plain);
    assert.equal(given.counts[1], 1n);
  });

  it('make values of another realm and objects with a constructor readable', () => {
    const foreign: unknown = runInNewContext('({ list: [1, { a: [] }], map: new Map(), set: new Set() })');
    assert.deepEqual(toReadable(foreign), { list: [1, { a: [] }], map: new Map(), set: new Set() });
    assert.deepEqual(toReadable([{ constructor: 1 }]), [new Map([['constructor', 1]])]);
  });
});
