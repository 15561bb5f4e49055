import assert from 'node:assert/strict';
import { losesOwnPermission } from '../../../../web/views/resources/own-permission.ts';

function loses(account: string, id: string, after: string): boolean {
  const stored = new Map([
    ['account/ann', account],
    ['role/admin', "manage: ['*']"],
  ]);
  return losesOwnPermission('ann', stored, [{ id, after }]);
}

describe('the permission of the current user to manage resources', () => {
  it('is lost when the permission or the role is removed, or the role is changed', () => {
    assert.ok(loses('manage: resources', 'account/ann', 'password: !hidden\nmanage: [rules]'));
    assert.ok(loses('roles: [admin]', 'account/ann', 'roles: []'));
    assert.ok(loses('roles: [admin]', 'role/admin', "view: ['*']"));
  });

  it('remains while the account or one of its roles grants it', () => {
    assert.ok(!loses('manage: [resources]', 'account/ann', 'roles: [admin]'));
    assert.ok(!loses('{ manage: [resources], roles: [admin] }', 'role/admin', 'manage: []'));
    assert.ok(!loses('roles: [admin]', 'account/bob', 'roles: []'));
  });
});
