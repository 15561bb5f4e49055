import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { DataDirectory } from '../../../../src/io/storage/data-directory.ts';
import { collectGarbage } from '../../../collect-garbage.ts';
import { openRealFolder } from '../real-folder.ts';

describe('the tables of a state store', () => {
  const value = Uint8Array.of(1);
  let path: string;
  let folder: DataDirectory;

  beforeEach(async () => {
    path = mkdtempSync(join(tmpdir(), 'scalebus-state-'));
    folder = await openRealFolder(path);
  });

  afterEach(async () => {
    await folder.close();
    rmSync(path, { recursive: true });
  });

  it('stay in memory only while they have keys or a caller holds them', async () => {
    const { state } = folder;
    const held = state.table('held');
    const tables = ['unused', 'emptied', 'refilled', 'held'].map((name) => new WeakRef(state.table(name)));
    for (const table of ['emptied', 'refilled', 'held']) {
      state.write([{ table, key: 'k', value }]);
      state.write([{ table, key: 'k' }]);
    }
    state.write([{ table: 'refilled', key: 'k', value }]);
    await collectGarbage();
    assert.deepEqual(
      tables.flatMap((table) => table.deref()?.name ?? []),
      ['refilled', 'held'],
    );

    for (const table of ['emptied', 'held']) state.write([{ table, key: 'k', value }]);
    await collectGarbage();
    assert.equal(state.table('held'), held);
    assert.deepEqual([held.get('k'), state.table('emptied').get('k')], [value, value]);
    assert.deepEqual([...state.tables()].toSorted(), ['emptied', 'held', 'refilled']);
  });
});
