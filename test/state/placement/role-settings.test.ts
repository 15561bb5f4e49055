import assert from 'node:assert/strict';
import type { PlacementRole } from '../../../src/state/placement/api.ts';
import { chooseSettings } from '../../../src/state/placement/role-settings.ts';

describe('the number of replicas of a role', () => {
  it('follows the node option, unless the definition gives one', () => {
    assert.equal(chooseSettings({ name: 'role' } as PlacementRole, { replicas: 3, disks: 'own' }, true).copies, 3);
    assert.equal(
      chooseSettings({ name: 'role', copies: 2 } as PlacementRole, { replicas: 3, disks: 'own' }, true).copies,
      2,
    );
  });

  it('is at least two while the role is strict', () => {
    const role = { name: 'role', copies: 1 } as PlacementRole;
    assert.equal(chooseSettings(role, { replicas: undefined, disks: 'none' }, true).copies, 2);
    assert.equal(chooseSettings(role, { replicas: undefined, disks: 'none' }, false).copies, 1);
  });
});
