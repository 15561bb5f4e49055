import { deepEqual, equal } from 'node:assert/strict';
import { compareKeys, SortedRecords } from '../../../src/base/collections/sorted-records.ts';

describe('sorted records', () => {
  it('match a Map while their chunks are split and removed', () => {
    const first = Array.from({ length: 1500 }, (_, at) => ({ key: `${at * 3}`, at })).toSorted(compareKeys);
    const [records, model] = [new SortedRecords(first), new Map(first.map((item) => [item.key, item]))];
    const compare = (): void => {
      const sorted = [...model.values()].toSorted(compareKeys);
      for (const from of ['', '2', '2999', '4500', 'z']) {
        const rest = sorted.filter(({ key }) => key >= from);
        deepEqual([[...records.from(from)], records.findFirst(from)], [rest, rest[0]]);
        equal(records.get(from), model.get(from));
      }
    };
    const keys = Array.from({ length: 5000 }, (_, at) => `${(at * 7919) % 5000}`);
    for (const [at, key] of keys.entries()) {
      const item = { key, at };
      records.set(item);
      model.set(key, item);
    }
    compare();
    for (const part of [keys.filter((key) => key < '3'), keys]) {
      for (const key of part) {
        records.delete(key);
        model.delete(key);
      }
      compare();
    }
    records.set({ key: 'a', at: 0 });
    equal(records.get('a')?.at, 0);
  });
});
