import assert from 'node:assert/strict';
import { silentLogger } from '../../../../src/base/logger.ts';
import type { StateChange, StateStore } from '../../../../src/io/storage/state-store.ts';
import type { PlacementRole } from '../../../../src/state/placement/api.ts';
import { noHistory } from '../../../../src/state/placement/machine/history.ts';
import { RecordMemory } from '../../../../src/state/placement/machine/record-memory.ts';
import { SlotContents } from '../../../../src/state/placement/machine/slot-contents.ts';
import type { SlotState } from '../../../../src/state/placement/machine/slot-state.ts';
import { RoleStore } from '../../../../src/state/placement/stored/role-store.ts';
import { atomicKeysMax } from '../../../../src/state/placement/stored/slot-tables.ts';
import { StoredFormat } from '../../../../src/state/placement/stored/stored-format.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';

describe('the store of a role', () => {
  it('stops comparing the keys of a large new replica, and still stores all of them', async () => {
    const [clock, memory, old, length] = [
      new Simulator({ seed: 1 }),
      new RecordMemory(),
      new SlotContents(new Map()),
      20_000,
    ];
    const contents = new SlotContents(new Map(), noHistory.with({ counter: 1, epoch: 1, node: 'a' }, 0));
    for (let at = 0; at < length; at += 1) contents.change(`k${at}`, Uint8Array.of(1), memory);
    let compared = 0;
    Object.assign(old.records, { get: () => void (compared += 1) });
    const written: StateChange[] = [];
    const state = {
      table: () => new Map(),
      ready: async () => undefined,
      write: (changes: readonly StateChange[]) => written.push(...changes),
    } as unknown as StateStore;
    const store = new RoleStore({ name: 'r' } as PlacementRole, 1, { state, clock, logger: silentLogger });
    store.replaced({ index: 0, contents } as SlotState, old);
    assert.equal(compared, atomicKeysMax + 1);
    await clock.runAsync(10);
    const table = new StoredFormat('r').recordTable(0, 1);
    assert.equal(written.filter((change) => change.table === table).length, length);
  });
});
