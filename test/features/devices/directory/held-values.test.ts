import assert from 'node:assert/strict';
import { HeldValues } from '../../../../src/features/devices/directory/backups/held-values.ts';
import type { SavedValues } from '../../../../src/features/devices/directory/backups/saved-values.ts';
import type { ValueLog } from '../../../../src/features/devices/directory/backups/value-log.ts';
import type { Owners } from '../../../../src/features/devices/directory/directory-calls.ts';
import type { DirectoryContext } from '../../../../src/features/devices/directory/directory-context.ts';

describe('the backup of latest values', () => {
  it('confirms none after it has stopped, because it would not store them', async () => {
    const context = { members: new Map([['b', 1]]), self: { name: 'c' } } as unknown as DirectoryContext;
    const saved = { keys: () => [] } as unknown as SavedValues;
    const log = { takeRecovered: () => [], close: () => Promise.resolve() } as unknown as ValueLog;
    const held = new HeldValues(context, {} as Owners, saved, log);
    const round = {
      node: 'b',
      epoch: 1,
      news: { names: [], bytes: new Uint8Array(0) },
      stored: [],
      round: 1,
      endsEarlier: false,
      skipsSync: false,
    };
    await held.hold(round);
    await held.stop([]);
    await assert.rejects(held.hold(round), { code: 'unavailable' });
  });
});
