import assert from 'node:assert/strict';
import { setAccountPassword } from '../../../src/state/resources/api/account-password.ts';
import { TenantSite } from '../../cluster/access/tenant-site.ts';
import { Plant } from './plant.ts';

describe('a rollback without a revision', () => {
  it('undoes the previous rollback', async () => {
    const plant = await Plant.of({ a: {} });
    await plant.apply('{ kind: role, name: first }');
    await plant.apply('{ kind: role, name: second }');
    for (const action of ['deleted', 'created']) {
      assert.deepEqual((await plant.settle(plant.resources.rollback())).changes, [{ id: 'role/second', action }]);
    }
  });

  it('undoes the commit of a tenant only if it names the resource', async () => {
    const site = await TenantSite.start();
    const { plant } = site;
    const rollback = (filter?: string) => plant.settle(plant.resources.rollback(undefined, filter));
    await plant.apply('{ kind: role, name: own }', '{ kind: role, name: given, tenant: acme }');
    assert.equal((await rollback('role')).changes.length, 2);
    await site.apply('admin@acme', '{ kind: role, name: staff }');
    for (const filter of [undefined, 'role']) {
      await assert.rejects(rollback(filter), {
        code: 'conflict',
        message: /tenant acme.*rollback KIND\/NAME --to REVISION/,
      });
    }
    const id = 'role/tenant--acme.staff';
    assert.deepEqual((await rollback(id)).changes, [{ id, action: 'deleted' }]);
  });

  it('does not restore a password that a user has changed', async () => {
    const plant = await Plant.of({ a: {} });
    await plant.apply('{ kind: account, name: ben, password: it has leaked }');
    await plant.done(setAccountPassword(plant.node('a'), { account: 'ben', password: 'a new one', by: 'ben' }));
    for (const filter of [undefined, 'account', 'account/ben']) {
      const rollback = plant.settle(plant.resources.rollback(undefined, filter));
      await assert.rejects(rollback, { code: 'conflict', message: /new password/ });
    }
    assert.equal((await plant.settle(plant.resources.rollback(1))).changes.length, 1);
  });
});
