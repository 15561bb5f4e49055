import assert from 'node:assert/strict';
import { finishNow } from '../../../../src/base/time/slices.ts';
import type { StateStore } from '../../../../src/io/storage/state-store.ts';
import { noHistory } from '../../../../src/state/placement/machine/history.ts';
import { RecordMemory } from '../../../../src/state/placement/machine/record-memory.ts';
import { SlotContents } from '../../../../src/state/placement/machine/slot-contents.ts';
import { SlotTables, WritePlan } from '../../../../src/state/placement/stored/slot-tables.ts';
import { StoredFormat } from '../../../../src/state/placement/stored/stored-format.ts';

describe('the tables of a large slot', () => {
  for (const [length, side] of [
    [6000, 0],
    [16_000, 1],
  ] as const) {
    it(`get ${length} records in slices, as they were when the plan began`, () => {
      const [format, memory, plan] = [new StoredFormat('r'), new RecordMemory(), new WritePlan()];
      const contents = new SlotContents(new Map(), noHistory.with({ counter: 1, epoch: 1, node: 'a' }, 0));
      const keys = new Set(Array.from({ length }, (_, at) => `k${at}`));
      for (const key of keys) contents.change(key, Uint8Array.of(1), memory);
      const number = format.writeNumber(contents.number, contents.checksum);
      const state = { table: () => new Map() } as unknown as StateStore;
      new SlotTables(state, format, () => false).save(0, { contents, keys, hasNewHistory: true }, plan);
      const [work] = plan.deferredWork;
      assert.ok(work !== undefined && plan.count === 0 && work.next().done === false);
      contents.change(`k${length - 1}`, Uint8Array.of(2), memory);
      contents.change(`k${length - 2}`, undefined, memory);
      finishNow(work);
      const changes = plan.writes.flat();
      const records = changes.filter(({ table }) => table === format.recordTable(0, side));
      const kept = records.filter(({ value }) => value && format.readRecord(value, undefined).value[0] === 1);
      assert.deepEqual([kept.length, changes.find(({ key }) => key === 'n0')?.value], [length, number]);
    });
  }
});
