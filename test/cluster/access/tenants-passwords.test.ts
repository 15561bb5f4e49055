import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { passwordsOf } from '../../../src/host/node-passwords.ts';
import { key, TenantSite } from './tenant-site.ts';

const hashOf = (cost: string): string => `$scrypt$${cost}$${'a'.repeat(22)}$${'a'.repeat(43)}`;
const accountOf = (cost: string, more = ''): string =>
  `{ kind: account, name: eva, password: '${hashOf(cost)}', ${more} }`;

describe('the passwords of a tenant', function suite() {
  this.timeout(30_000);
  afterEach(() => mock.restoreAll());

  it('cannot be given a costlier hash than the default in any notation, but keep one that is stored', async () => {
    const site = await TenantSite.start();
    const costly = accountOf('ln=17,r=8,p=5');
    const hidden = costly.replace('account', String.raw`"\x61ccount"`).replace(/'\$(.*)'/, String.raw`"\x24$1"`);
    for (const text of [costly, hidden, accountOf('ln=15,r=8,p=2')]) {
      assert.match((await site.apply('admin@acme', text)).text, /account\/eva takes longer to check/);
    }
    assert.equal((await site.apply('admin@acme', accountOf('ln=15,r=8,p=1'))).status, 200);
    await site.plant.apply(accountOf('ln=17,r=8,p=5', 'tenant: acme'));
    assert.equal((await site.apply('admin@acme', accountOf('ln=17,r=8,p=5', 'view: [devices]'))).status, 200);
    assert.equal(site.node.parts.access.passwordOf?.('eva@acme'), hashOf('ln=17,r=8,p=5'));
  });

  it('wait in the queue of that tenant, at the console, at the broker and in apply', async () => {
    const site = await TenantSite.start();
    const passwords = passwordsOf(site.node);
    const [checks, hashes] = [mock.method(passwords, 'check'), mock.method(passwords, 'hash')];
    const eva = `{ kind: account, name: eva, password: ${key}, view: [resources] }`;
    for (let count = 0; count < 2; count += 1) await site.apply('admin@acme', eva);
    await site.connect('eva@acme', 'c1');
    await site.read('eva@acme', 'password', { old: key, password: 'a new password' });
    const tenants = [
      checks.mock.calls.map(({ arguments: given }) => given[2]),
      hashes.mock.calls.map(({ arguments: given }) => given[1]),
    ];
    assert.deepEqual(tenants, [Array.from({ length: 4 }, () => 'acme'), ['acme', 'acme']]);
  });
});
