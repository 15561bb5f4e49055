import assert from 'node:assert/strict';
import { historyTermsMax, noHistory } from '../../../../src/state/placement/machine/history.ts';
import { RecordMemory } from '../../../../src/state/placement/machine/record-memory.ts';
import { RecordUnion } from '../../../../src/state/placement/machine/record-union.ts';
import { SlotContents } from '../../../../src/state/placement/machine/slot-contents.ts';
import type { Term } from '../../../../src/state/placement/machine/term.ts';

const memory = new RecordMemory();

describe('the records of a slot', () => {
  it('need a merge only where both sides changed them; a change wins over a deletion', () => {
    const base = next(new SlotContents(), 1, { same: 1, one: 1, both: 1, gone: 1, back: 1 });
    const left = next(base, 2, { one: 2, both: 2, back: undefined });
    const right = next(base, 3, { both: 3, gone: undefined, back: 3 });
    assert.deepEqual(show(join(4, left, right)), { same: [1], one: [2], both: [3, 2], back: [3] });
  });

  it('stay deleted when a third side has deleted what two others changed', () => {
    const left = next(new SlotContents(), 1, { k: 1 });
    const right = next(new SlotContents(), 2, { k: 2 });
    assert.deepEqual(show(join(5, left, right, next(join(3, left, right), 4, { k: undefined }))), {});
  });

  it('are not covered by their earlier history after a merge with older records', () => {
    const later = next(new SlotContents(), 5, { b: 1 });
    const joined = join(6, next(new SlotContents(), 1, { a: 1 }), later);
    assert.deepEqual([later.history.covers(joined.history), joined.history.covers(later.history)], [false, true]);
  });

  it('are not lost when their term has dropped out of the history', () => {
    const old = next(new SlotContents(), 1, { old: 1 });
    let contents = new SlotContents();
    for (let counter = 2; counter < 50; counter += 1) contents = next(contents, counter, { k: counter });
    assert.equal(contents.history.entries.length, historyTermsMax);
    assert.equal(contents.history.covers(old.history), false);
    assert.deepEqual(show(join(50, contents, old)), { k: [49], old: [1] });
  });

  it('release the memory of old values, and never mutate bytes that were read @slow', () => {
    const own = new RecordMemory();
    const contents = new SlotContents(new Map(), noHistory.with(term(1), 0));
    for (let index = 0; index < 10_000; index += 1) {
      contents.change(index % 100 === 0 ? `k${index}` : 'busy', new Uint8Array(1000).fill(index), own);
    }
    const values = (): Uint8Array[] => Array.from(contents.records.values(), ({ value }) => value);
    const before = values();
    own.compact([{ contents }]);
    assert.deepEqual(values(), before);
    assert.ok(new Set(values().map(({ buffer }) => buffer)).size <= 3);
  });
});

function term(counter: number): Term {
  return { counter, node: 'a', epoch: 1 };
}

function next(base: SlotContents, counter: number, changes: Record<string, number | undefined>): SlotContents {
  const records = Array.from(
    base.records,
    ([key, one]) => [key, memory.createRecord(key, one.term, one.number, one.value)] as const,
  );
  const contents = new SlotContents(new Map(records), base.history.with(term(counter), 0));
  for (const [key, byte] of Object.entries(changes)) {
    contents.change(key, byte === undefined ? undefined : Uint8Array.of(byte), memory);
  }
  return contents;
}

function join(counter: number, ...all: readonly SlotContents[]): SlotContents {
  const union = new RecordUnion();
  for (const { records, history } of all) union.add(records, history);
  return union.finish(term(counter), (_key, sides) => Buffer.concat(sides.map(({ value }) => value)), memory);
}

function show({ records }: SlotContents): Record<string, number[]> {
  return Object.fromEntries(Array.from(records, ([key, { value }]) => [key, [...value]]));
}
