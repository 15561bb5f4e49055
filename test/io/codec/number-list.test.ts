import assert from 'node:assert/strict';
import { setFlagsFromString } from 'node:v8';
import { runInThisContext } from 'node:vm';
import * as fc from 'fast-check';
import { must } from '../../../src/base/assert.ts';
import { isNumberList } from '../../../src/base/collections/number-list.ts';
import { findDataError } from '../../../src/base/data.ts';
import { estimateMutableBytes, toObjectBytes } from '../../../src/base/heap-bytes.ts';
import { findJsonError } from '../../../src/base/json-data.ts';
import { finishNow } from '../../../src/base/time/slices.ts';
import { createMsgpackCodec } from '../../../src/io/codec/msgpack-codec.ts';
import { packInSlices, packPlainInSlices } from '../../../src/io/codec/sliced-writer.ts';
import { ValueSnapshot } from '../../../src/io/codec/value-snapshot.ts';

const codec = createMsgpackCodec();
const read = (bytes: Uint8Array): unknown => finishNow(must(codec.createDecoder().decodeInSlices?.(bytes), 'slices'));
const fractions = Array.from({ length: 100 }, (_, at) => at + 0.5);

describe('a long list of numbers that is read in slices', () => {
  after(() => setFlagsFromString('--no-allow-natives-syntax'));

  it('has the same items as when decoded in one step, whatever it contains', async () => {
    const number = fc.oneof(fc.double(), fc.integer(), fc.integer({ min: -200, max: 300 }), fc.maxSafeInteger());
    const other = fc.constantFrom<unknown>('a', null, 1n, { id: 1 }, [1.5]);
    const lists = fc.tuple(fc.array(number, { minLength: 64, maxLength: 70 }), fc.array(other, { maxLength: 2 }));
    const property = fc.property(lists, ([numbers, others]) => {
      const value = [{ id: 0 }, [...numbers, ...others]];
      for (const pack of [packInSlices, packPlainInSlices]) {
        const { bytes } = must(finishNow(pack(value)), 'bytes');
        assert.deepEqual(read(bytes), codec.decode(codec.encode(value)));
      }
    });
    await fc.assert(property, { seed: 1, numRuns: 40 });
  });

  it('is sized and validated like any other list, even after a program has changed it', () => {
    const judge = (list: unknown): unknown[] => [
      toObjectBytes(list),
      estimateMutableBytes(list, Infinity, true),
      findDataError(list),
      findJsonError(list),
    ];
    for (const item of [2.5, NaN, -Infinity, undefined, 'a text', () => 1]) {
      const list = read(codec.encode(fractions));
      assert.ok(Array.isArray(list));
      list[99] = item;
      assert.equal(isNumberList(list), item === 2.5);
      assert.deepEqual(judge(list), judge([...list]));
    }
  });

  it('differs from its snapshot after a change of one number, also of the sign of zero', () => {
    for (const item of [0, -0, 1, NaN, '0']) {
      const value = [read(codec.encode([...fractions, 0])), 'after'];
      const [snapshot, [list]] = [finishNow(ValueSnapshot.take(value)), value];
      assert.ok(Array.isArray(list));
      list[100] = item;
      assert.equal(snapshot.matches(value), Object.is(item, 0));
    }
  });

  it('is refused if it is truncated', () => {
    const bytes = codec.encode(fractions);
    for (const cut of [1, 9, 10]) assert.throws(() => read(bytes.subarray(0, -cut)), /ends too early/);
  });

  it('does not box its numbers, even after optimized code has read it together with other lists', () => {
    setFlagsFromString('--allow-natives-syntax');
    const isCompactAfterReading: unknown = runInThisContext(`(list, other) => {
      const first = (items) => items[0];
      %PrepareFunctionForOptimization(first);
      [list, other].forEach(first);
      %OptimizeFunctionOnNextCall(first);
      first(list);
      return %HasDoubleElements(list);
    }`);
    assert.ok(typeof isCompactAfterReading === 'function');
    const other = read(codec.encode(fractions.map(String)));
    assert.equal(isCompactAfterReading(read(codec.encode(fractions)), other), true);
  });
});
