import assert from 'node:assert/strict';
import {
  changeSecrets,
  findProvisioningRefusal,
  verifyLoginSecret,
  type SecretChange,
  type SecretMap,
  withRemovedNotes,
} from '../../../../src/features/devices/machine/secret-notes.ts';

function change(secrets: SecretMap, ...changes: readonly SecretChange[]): SecretMap {
  return changes.reduce((before, one) => {
    const after = changeSecrets({ entry: { secrets: before } }, one);
    return typeof after === 'string' ? assert.fail(after) : after;
  }, secrets);
}

const name = 'password';
const issue = (secret: string): SecretChange => ({ kind: 'issue', name, secret, nowMs: 1 });
const use = (secret: string): SecretChange => ({ kind: 'use', name, secret });
const rotate = (secret: string, nowMs: number, untilMs: number): SecretChange => ({
  kind: 'rotate',
  name,
  secret,
  nowMs,
  overlap: { sinceMs: nowMs, untilMs },
});
const valid = (secrets: SecretMap, nowMs: number): string[] =>
  ['a', 'b', 'c'].filter((given) => verifyLoginSecret(secrets, ({ password }) => password === given, name, nowMs));

describe('the notes of secrets', () => {
  it('let a secret be reissued until it is used, and the second of two steps sees the first', () => {
    const twice = change({}, issue('a'), issue('b'), issue('b'));
    assert.deepEqual(valid(twice, 2), ['b']);
    assert.throws(() => change(twice, use('a')), /was replaced/);
    assert.throws(() => change(twice, use('b'), use('b'), issue('c')), /secret of its own/);
  });

  it('take into account a login or a new password that has left the note unchanged', () => {
    const secrets = change({}, issue('a'));
    assert.equal(findProvisioningRefusal({ entry: { secrets } }), undefined);
    assert.match(findProvisioningRefusal({ entry: { secrets }, claim: { version: 5 } }) ?? '', /of its own/);
    assert.match(findProvisioningRefusal({ entry: { secrets: { ...secrets, password: 'b' } } }) ?? '', /of its own/);
    assert.deepEqual(valid({ ...change({ password: 'a' }, rotate('b', 10, 100)), password: 'c' }, 20), ['c']);
  });

  it('issue nothing for a device that is disabled, has a parent, or has a secret already', () => {
    for (const entry of [{ disabled: true }, { parent: 'p/g' }, { secrets: { secureKey: 'k' } }]) {
      assert.equal(typeof changeSecrets({ entry }, issue('a')), 'string');
    }
  });

  it('expire each old secret at its deadline, and never later than a newer one', () => {
    const secrets = change({ password: 'a' }, rotate('b', 10, 100), rotate('b', 10, 100), rotate('c', 20, 200));
    assert.deepEqual(
      [99, 100, 200].map((nowMs) => valid(secrets, nowMs)),
      [['a', 'b', 'c'], ['b', 'c'], ['c']],
    );
    assert.deepEqual(valid(change({ password: 'a' }, rotate('b', 10, 100), rotate('c', 20, 50)), 50), ['c']);
    const many = ['b', 'c', 'd', 'e', 'f'].map((secret, index) => rotate(secret, 10 + index, 100));
    assert.throws(() => change({ password: 'a' }, ...many), /4 old secrets/);
  });

  it('are removed with a secret that a user replaces, and stay if it is set again', () => {
    const secrets = change({ password: 'a' }, rotate('b', 10, 100));
    assert.deepEqual(withRemovedNotes(secrets, { password: 'b' }), { password: 'b' });
    assert.deepEqual(Object.values(withRemovedNotes(secrets, { password: 'c' })), ['c', '']);
  });
});
