import assert from 'node:assert/strict';
import type { Access } from '../../../src/cluster/access/api.ts';
import { neverRevoked } from '../../../src/cluster/access/revocations.ts';
import { Caller } from '../../../src/node/logins/caller.ts';

/** The user may read everything, and the token may only view the cluster. */
function createCaller(isExpired = false): Caller {
  const token = {
    id: 'abc',
    grants: { view: (area: string) => area === 'cluster' },
    parent: undefined,
    revoked: neverRevoked,
    hasExpired: () => isExpired,
    hasEnded: () => false,
  };
  return new Caller({ name: 'ann' }, {} as Access, { token });
}

describe('the refusal of a caller with an API token', () => {
  it('names the token if its creator has the permission', () => {
    const caller = createCaller();
    const message = /API token abc lacks the permission view for "devices", although ann has it/;
    assert.throws(() => caller.require('view', 'devices'), { code: 'unauthorized', message });
    for (const pattern of ['/a', '/a/**']) {
      assert.throws(() => caller.principal.requirePattern(pattern), /API token abc lacks the permission subscribe/);
    }
  });

  it('names the creator if no token could have the permission', () => {
    assert.throws(() => createCaller().require('manage', 'devices'), /ann lacks the permission manage/);
  });

  it('says that the token has expired or was revoked', () => {
    assert.throws(() => createCaller(true).require('view', 'cluster'), /API token abc has expired or was revoked/);
  });
});
