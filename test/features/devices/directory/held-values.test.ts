import assert from 'node:assert/strict';
import { HeldValues } from '../../../../src/features/devices/directory/backups/held-values.js';
import type { Owners } from '../../../../src/features/devices/directory/directory-calls.js';
import type { DirectoryContext } from '../../../../src/features/devices/directory/directory-context.js';

describe('the backup of last values', () => {
  it('confirms none after its stop, because it would not keep them', async () => {
    const context = { members: new Map([['b', 1]]), self: { name: 'c' } } as unknown as DirectoryContext;
    const held = new HeldValues(context, {} as Owners, undefined);
    const round = { node: 'b', epoch: 1, news: [], stored: [], round: 1, endsEarlier: false };
    held.hold(round);
    await held.stop([]);
    assert.throws(() => held.hold(round), { code: 'unavailable' });
  });
});
