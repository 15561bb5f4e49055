import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import * as fc from 'fast-check';
import { type Accounts, resolveAccess, type Roles } from '../../../src/cluster/access/options.ts';
import { LiveAccess } from '../../../src/cluster/access/live-access.ts';

const key = 'the secret of hall 1';
const hash = (bytes: Uint8Array): Uint8Array => createHash('sha256').update(bytes).digest();
const accessOf = (accounts: Accounts, roles: Roles = {}): LiveAccess =>
  new LiveAccess(resolveAccess(accounts, roles, { hash }));

describe('account access', () => {
  it('allows only what the account and its roles grant', () => {
    const roles = { hall: { publish: ['/device/**'], call: ['prices'] }, reader: { follow: ['*'] } };
    const hall1 = { key, roles: ['hall', 'reader'], publish: ['/hall1/{machine}'] };
    const access = accessOf({ hall1, bare: key }, roles);
    const asked = [
      ['hall1', 'publish', '/device/boiler/b1', true],
      ['hall1', 'publish', 'device/boiler/b1', true],
      ['hall1', 'publish', '/hall1/press', true],
      ['hall1', 'publish', '/hall2/press', false],
      ['hall1', 'publish', '/device/*', false],
      ['hall1', 'subscribe', '/device/boiler/b1', false],
      ['hall1', 'call', 'prices', true],
      ['hall1', 'call', 'payments', false],
      ['hall1', 'follow', 'config', true],
      ['bare', 'publish', '/device/boiler/b1', false],
      ['nobody', 'follow', 'config', false],
    ] as const;
    for (const [account, right, name, expected] of asked) {
      assert.equal(access.principalOf(account).allows(right, name), expected, `${account} ${right} ${name}`);
    }
    assert.deepEqual(access.keyOf('bare'), hash(new TextEncoder().encode(key)));
    assert.equal(access.keyOf('nobody'), undefined);
  });

  it('checks any name without throwing', async () => {
    const access = accessOf({ hall1: { key, publish: ['/a/**', '/b/*'], serve: ['one'] } });
    const rights = fc.constantFrom('publish', 'subscribe', 'request', 'answer', 'call', 'serve', 'follow');
    const check = fc.property(fc.string(), rights, fc.string(), (account, right, name) => {
      assert.equal(typeof access.principalOf(account).allows(right, name), 'boolean');
      assert.equal(access.principalOf('hall1').allows('subscribe', name), false);
    });
    await fc.assert(check, { seed: 1 });
  });

  it('reports errors in accounts and roles', () => {
    const wrong = (accounts: unknown, roles: unknown, message: RegExp): void => {
      const resolve = (): unknown => Reflect.apply(resolveAccess, undefined, [accounts, roles, { hash }]);
      assert.throws(resolve, { code: 'invalid-options', message });
    };
    wrong({ hall1: { key, roles: ['hall'] } }, {}, /accounts\.hall1\.roles.*none is defined/);
    wrong({ hall1: { key, roles: ['toString'] } }, { hall: {} }, /give names of roles: hall/);
    wrong({ hall1: { key, publish: '/device/**' } }, {}, /accounts\.hall1\.publish.*array of strings/);
    wrong({ hall1: { key, publishes: ['/a'] } }, {}, /publishes/);
    wrong({ hall1: { key } }, { hall: { key } }, /roles\.hall/);
    wrong({ hub: key }, {}, /hub means the hub of an edge/);
    wrong({ hall1: { publish: ['/a'] } }, {}, /accounts\.hall1/);
  });
});
