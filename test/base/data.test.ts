import assert from 'node:assert/strict';
import { runInNewContext } from 'node:vm';
import { findDataError, isData, toDataOfThisRealm } from '../../src/base/data.ts';

describe('base/data', () => {
  it('reports the path of a circular reference', () => {
    const readings: unknown[] = [1];
    const report = { device: { readings } };
    readings.push(report);
    const why = 'it contains itself; leave out the reference that leads back';
    assert.deepEqual(findDataError(report), { path: 'device.readings[1]', why });
    const list: unknown[] = [];
    list.push(list);
    assert.deepEqual(findDataError(list), { path: '[0]', why });
    const map = new Map<string, unknown>();
    map.set('self', map);
    assert.deepEqual(findDataError({ map }), { path: 'map<self>', why });
  });

  it('traverses a value once to locate an error at any depth', () => {
    let reads = 0;
    const counted = Object.defineProperty({}, 'one', { enumerable: true, get: () => (reads += 1) });
    let deep: unknown = [counted, [[[[]]]]];
    for (let index = 0; index < 61; index += 1) deep = [deep];
    assert.equal(findDataError(deep)?.path, `${'[0]'.repeat(61)}[1][0][0]`);
    assert.equal(reads, 2, 'the fast check, and the search');
  });

  it('distinguishes a circular reference from excessive nesting and from a shared reference', () => {
    let deep: unknown = 1;
    for (let index = 0; index < 65; index += 1) deep = [deep];
    assert.equal(findDataError(deep)?.why, 'it is nested deeper than 64');
    const shared = { unit: 'C' };
    assert.equal(findDataError([shared, shared]), undefined);
  });
});

describe('base/data with values of another realm', () => {
  const foreign = (source: string): unknown => runInNewContext(source);

  it('accepts data of another realm and copies it into this one', () => {
    const value = foreign(`({
      list: [1, { on: true }], map: new Map([['a', new Set([1])]]), at: new Date(5), bytes: new Uint8Array([1, 2]).subarray(1),
      floats: new Float64Array([1.5]), buffer: new Uint8Array([3]).buffer, view: new DataView(new ArrayBuffer(4), 1, 2),
    })`);
    assert.equal(findDataError(value), undefined);
    const own = toDataOfThisRealm(value);
    assert.ok(isData(own, 0));
    assert.deepStrictEqual(own, {
      list: [1, { on: true }],
      map: new Map([['a', new Set([1])]]),
      at: new Date(5),
      bytes: Uint8Array.of(2),
      floats: Float64Array.of(1.5),
      buffer: Uint8Array.of(3).buffer,
      view: new DataView(new ArrayBuffer(2)),
    });
  });

  it('returns a value of this realm without copying it', () => {
    const value = { list: [1] };
    assert.equal(toDataOfThisRealm(value), value);
  });

  it('reports the path of a nested value that is not data', () => {
    const fault = findDataError(foreign('({ readings: [{ read() {} }] })'));
    assert.deepEqual(fault, { path: 'readings[0].read', why: 'a function is not data; leave it out' });
    assert.match(findDataError(foreign('new (class Boiler {})()'))?.why ?? '', /instance of Boiler/);
    assert.match(findDataError(foreign('const a = {}; a.a = a; a.b = a; a'))?.why ?? '', /contains itself/);
  });

  it('reports an error thrown while reading a value', () => {
    const value = {
      get broken(): never {
        throw new Error('no power');
      },
    };
    assert.deepEqual(findDataError(value), { path: '', why: 'reading it fails: no power' });
    const liar = { [Symbol.toStringTag]: 'Map' };
    assert.equal(findDataError(Object.assign(Object.create({}), liar) as unknown)?.why.includes('is not data'), true);
  });
});
