import assert from 'node:assert/strict';
import type { PlacementRole } from '../../../src/state/placement/api.ts';
import type { RoleRow } from '../../../src/state/placement/placement-rows.ts';
import { chooseSettings } from '../../../src/state/placement/role-settings.ts';

const earlier: RoleRow = { slots: 8, copies: 2, format: 1, strict: false, isFailing: false, phase: 'settled' };
const current: RoleRow = { ...earlier, stance: { wantsStrict: false, isFirm: false, standing: 'unknown' } };

function countReplicas(rows: readonly RoleRow[]): number {
  const nodes = new Map(rows.map((row, index) => [`node${index}`, row]));
  return chooseSettings({ name: 'role' } as PlacementRole, 3, { nodes, strict: false }).copies;
}

describe('a role with replication', () => {
  it('gets its third replica only when none of its nodes runs an earlier release', () => {
    assert.equal(countReplicas([current, current, earlier]), 2);
    assert.equal(countReplicas([current, current, current]), 3);
  });
});
