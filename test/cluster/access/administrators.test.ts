import assert from 'node:assert/strict';
import { allRights, key, TenantSite } from './tenant-site.ts';

describe('the last administrator', function suite() {
  this.timeout(60_000);

  for (const user of ['root', 'admin@acme']) {
    const [name] = user.split('@');
    const id = `account/${name}`;
    const account = (rights: string, as = name): string => `{ kind: account, name: ${as}, key: ${key}, ${rights} }`;

    it(`${user} loses its permission only with a confirmation`, async () => {
      const site = await TenantSite.start();
      const role = '{ kind: role, name: boss, manage: [resources] }';
      assert.equal((await site.apply(user, role, account('roles: [boss]'))).status, 200);
      const text = account("view: ['*']");
      for (const reply of [
        await site.ask(user, 'resources/delete', { ids: [id] }),
        await site.relay(user, 'resources/delete', [id]),
        await site.apply(user, text),
        await site.relay(user, 'resources/apply', [{ file: 'a.yaml', text }]),
        await site.apply(user, '{ kind: role, name: boss, manage: [devices] }'),
        await site.apply(user, account('roles: [boss], prefix: /hall')),
      ]) {
        assert.equal(reply.status, 409, reply.text);
        assert.match(reply.text, /--yes/);
      }
      await site.read(user, 'resources/diff', { text });
      const [first, second] = [account('roles: [boss]', 'eva'), account('roles: [boss]', 'ben')];
      assert.equal((await site.apply(user, text, first)).status, 200);
      const [eva, ben] = [user.replace(/^\w+/, 'eva'), user.replace(/^\w+/, 'ben')];
      assert.equal((await site.apply(eva, second)).status, 200);
      await site.read(eva, 'resources/delete', { ids: ['account/eva'] });
      assert.equal((await site.relay(ben, 'resources/delete', { ids: ['account/ben'], yes: true })).status, 200);
    });
  }

  it('is also protected from a rollback, and every API accepts the confirmation', async () => {
    const site = await TenantSite.start();
    const back = { revision: 0, filter: 'account/root' };
    assert.equal((await site.ask('root', 'resources/rollback', back)).status, 409);
    assert.equal((await site.relay('root', 'resources/rollback', back)).status, 409);
    const text = `{ kind: account, name: root, key: ${key} }`;
    for (const confirm of [
      () => site.ask('root', 'resources/rollback', { ...back, yes: true }),
      () => site.relay('root', 'resources/rollback', { ...back, yes: true }),
      () => site.ask('root', 'resources/delete', { ids: ['account/root'], yes: true }),
      () => site.ask('root', 'resources/apply', { text, yes: true }),
      () => site.relay('root', 'resources/apply', [{ file: 'a.yaml', text, yes: true }]),
    ]) {
      assert.equal((await confirm()).status, 200);
      await site.plant.apply(`{ kind: account, name: root, ${allRights} }`);
    }
  });

  it('can be removed by somebody who remains an administrator', async () => {
    const site = await TenantSite.start({ accounts: { fixed: { key, manage: ['*'] } } });
    await site.read('root', 'resources/delete', { ids: ['account/tenant--acme.admin'] });
    await site.read('root', 'resources/delete', { ids: ['account/root'] });
    await site.plant.done(site.plant.resources.delete(['account/tenant--zeta.admin']));
  });
});

describe('an account with mustChangePassword', function suite() {
  this.timeout(60_000);

  it('can do nothing else until it has changed its password, and reapplying the file does not reset that', async () => {
    const site = await TenantSite.start();
    const rights = "view: [resources], publish: ['/mqtt/**']";
    const eva = `{ kind: account, name: eva, tenant: acme, password: ${key}, mustChangePassword: true, ${rights} }`;
    await site.plant.apply(eva);
    const user = 'eva@acme';
    assert.match(await site.read(user, 'session'), /"mustChangePassword":true/);
    for (const reply of [await site.ask(user, 'resources'), await site.relay(user, 'resources/get', {})]) {
      assert.equal(reply.status, 403);
      assert.match(reply.text, /scalebus password/);
    }
    assert.deepEqual((await site.greet(user, 'c1')).take(), ['connack 0x87']);
    const mayView = (): boolean =>
      site.node.parts.access.principalOf(user, 'translates-tenants').allows('view', 'resources');
    assert.equal(mayView(), false);
    await site.read(user, 'tokens/create', { label: 'login' });
    assert.equal((await site.ask(user, 'password', { old: key, password: key })).status, 400);
    await site.read(user, 'password', { old: key, password: 'only eva knows this' });
    await site.plant.until(mayView);
    assert.deepEqual((await site.plant.commit(eva)).changes, []);
    await site.plant.apply(eva.replace(key, 'a second first password'));
    assert.equal(mayView(), false);
  });
});
