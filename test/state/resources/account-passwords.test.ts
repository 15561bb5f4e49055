import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { textToBytes } from '../../../src/base/text.ts';
import { passwordsOf } from '../../../src/host/node-passwords.ts';
import { setAccountPassword } from '../../../src/state/resources/api/account-password.ts';
import { Plant } from './plant.ts';

function opens(plant: Plant, name: string, password: string): Promise<boolean> {
  const node = plant.node('a');
  return passwordsOf(node).check(node.parts.access.passwordOf?.(name) ?? 'none', textToBytes(password));
}

describe('the password of an account resource', () => {
  it('is stored only as a hash, and the same password changes nothing', async () => {
    const plant = await Plant.of({ a: {} });
    const text = 'kind: account\nname: ben\npassword: S3 of $${ben} # his own\nview: [devices]';
    await plant.apply(text);
    const files = { 'eva.txt': { base64: btoa('S3 of eva\n') } };
    const eva = '{ kind: account, name: eva, password: !file eva.txt }';
    await plant.done(plant.resources.apply([{ file: 'eva.yaml', text: eva, files }]));
    const stored = JSON.stringify(await plant.settle(plant.node('a').registry.list('/resources')));
    assert.match(stored, /\$scrypt\$ln=15/);
    assert.doesNotMatch(stored, /S3 of|UzMgb2Yg/);
    assert.deepEqual([await opens(plant, 'ben', 'S3 of ${ben}'), await opens(plant, 'eva', 'S3 of eva')], [true, true]);
    assert.deepEqual((await plant.commit(text)).changes, []);
    const [shown] = await plant.settle(plant.resources.get('account/ben'));
    assert.match(shown?.text ?? '', /password: !hidden secret # his own/);
    assert.deepEqual((await plant.commit(shown?.text ?? '')).changes, []);
    await assert.rejects(plant.commit('{ kind: account, name: x, password: short }'), /password.*8/);
    await assert.rejects(plant.commit('{ kind: account, name: x }'), /"password" or "key"/);
  });

  it('can be set on its own, and then replaces a key that served as the password @slow', async () => {
    const plant = await Plant.of({ a: {} });
    await plant.apply('kind: account\nname: ben\nkey: |\n  a long old password\nview: [devices]');
    const set = (account: string, password: string) =>
      setAccountPassword(plant.node('a'), { account, password, by: 'ben' });
    await plant.done(set('ben', 'a ${new} one'));
    const { access } = plant.node('a').parts;
    assert.deepEqual([access.keyOf('ben'), access.rightsOf('ben').view], [undefined, ['devices']]);
    assert.equal(await opens(plant, 'ben', 'a ${new} one'), true);
    await assert.rejects(plant.settle(set('ben', 'short')), { code: 'invalid-options' });
    await assert.rejects(plant.settle(set('eva', 'long enough')), { code: 'not-found' });
  });

  const first = 'the first password';
  const files = { 'first.txt': { base64: btoa(`${first}\n`) } };
  for (const field of [
    `password: ${first}`,
    'password: !file first.txt',
    `password: '$scrypt$ln=15,r=8,p=1$${'a'.repeat(22)}$${'a'.repeat(43)}'`,
    'password: ${ACCOUNT_BEN}',
    `key: ${first}`,
    'key: !file first.txt',
  ]) {
    it(`chosen by its owner is retained until the document specifies something other than ${field.slice(0, 24)} @slow`, async () => {
      const plant = await Plant.of({ a: {} });
      const apply = async (...lines: readonly string[]) => {
        const text = ['kind: account', 'name: ben', ...lines].join('\n');
        const { changes } = await plant.settle(plant.resources.apply([{ file: 'ben.yaml', text, files }]));
        await plant.pass(500);
        return changes;
      };
      await apply(field);
      for (const password of ['his first choice', 'his second choice']) {
        await plant.done(setAccountPassword(plant.node('a'), { account: 'ben', password, by: 'ben' }));
        assert.deepEqual(await apply(field), []);
      }
      await apply('password: !hidden', 'view: [rules]');
      await apply(field, 'view: [devices]');
      const { access } = plant.node('a').parts;
      assert.deepEqual([access.keyOf('ben'), access.rightsOf('ben').view], [undefined, ['devices']]);
      assert.equal(await opens(plant, 'ben', 'his second choice'), true);
      await apply('password: a password after a reset');
      assert.equal(await opens(plant, 'ben', 'a password after a reset'), true);
      await apply(`password: ${first}`);
      assert.equal(await opens(plant, 'ben', first), true);
    });
  }

  it('chosen by its owner during an apply is not overwritten by that apply @slow', async () => {
    const plant = await Plant.of({ a: {} });
    const text = `{ kind: account, name: ben, password: ${first} }`;
    await plant.apply(text);
    const passwords = passwordsOf(plant.node('a'));
    const change = { account: 'ben', password: 'his own choice', by: 'ben' };
    const check = mock.method(passwords, 'check', async () => {
      check.mock.restore();
      await setAccountPassword(plant.node('a'), change);
      return true;
    });
    await assert.rejects(plant.commit(text), { code: 'conflict' });
    await plant.apply(text);
    assert.equal(await opens(plant, 'ben', 'his own choice'), true);
  });
});
