import assert from 'node:assert/strict';
import { loadDocumentKinds } from '../../../src/cli/file-schemas.ts';
import { finishNow } from '../../../src/base/time/slices.ts';
import { hideSecrets } from '../../../src/state/resources/api/hide-secrets.ts';
import { restoreHidden } from '../../../src/state/resources/restore-hidden.ts';
import { Plant } from './plant.ts';

/** Each `S3` is a secret. */
const planted: readonly (readonly [kind: string, text: string, open: readonly string[]])[] = [
  [
    'rule',
    `key: device
steps:
  - http: { url: 'https://erp.test/hook/S3', headers: { x-anything: S3, authorization: 'Bearer \${RULE_A}' } }
  - parallel:
      - notify:
          mail: { server: 'smtp://mail.test:25', password: S3, from: a@b.test, to: c@d.test }
          key: topic
  - ownStep: { apiToken: S3 }
onFailure:
  notify: { webhook: 'https://chat.test/S3', text: failed, body: { password: "'S3'" } }`,
    ['key: device', 'key: topic', 'smtp://mail.test:25', '${RULE_A}'],
  ],
  [
    'bridge',
    `server: mqtt://hub.test:1883 # the password was S3
backup_server: postgres://app:S3@db.test/plant
headers: { cookie: S3, x-auth: S3, x-plant: { env: BRIDGE_A } }
# password: S3
# Sends the readings.
forwards: [{ from: /a, key: topic }]
tls:
  key: |
    # S3
    S3`,
    ['mqtt://hub.test:1883', 'BRIDGE_A', 'key: topic', '# Sends the readings.'],
  ],
  ['config', 'value: { secrets: { a: S3 }, tokens: [S3, S3], pwd: S3, user: ann }', ['user: ann']],
  ['listener', 'product: &same S3\npassword: *same', []],
];

describe('a secret of a resource', () => {
  for (const [kind, fields, open] of planted) {
    it(`is hidden in a ${kind}, and is restored when the document is submitted again`, async () => {
      const stored = `kind: ${kind}\nname: x\n${fields}\n`;
      const shown = finishNow(hideSecrets(stored, (await loadDocumentKinds()).get(kind)?.fields));
      assert.doesNotMatch(shown, /S3/);
      for (const part of open) assert.ok(shown.includes(part), `${part} is missing in ${shown}`);
      const restored = await restoreHidden({ file: 'f', text: shown }, async () => ({ stored, shown }));
      assert.equal(restored, stored.replaceAll(/# (?:the )?password.*/g, '# hidden'));
    });
  }

  it('stays with its list item, or is not restored', async () => {
    const list = (...items: readonly string[]): string =>
      `kind: config\nname: x\nvalue:\n${items.map((item) => `  - { ${item} }\n`).join('')}`;
    const stored = list('host: a, password: one', 'host: b, password: "t,wo"');
    const restore = (...hosts: readonly string[]): Promise<string> =>
      restoreHidden(
        { file: 'f', text: list(...hosts.map((host) => `host: ${host}, password: !hidden`)) },
        async () => ({
          stored,
          shown: finishNow(hideSecrets(stored, undefined)),
        }),
      );
    assert.equal(await restore('b', 'a'), list('host: b, password: "t,wo"', 'host: a, password: one'));
    assert.equal(await restore('b'), list('host: b, password: "t,wo"'));
    assert.equal(await restore('a', 'c'), list('host: a, password: one', 'host: c, password: "t,wo"'));
    assert.equal(await restore('c', 'a'), list('host: c, password: !hidden', 'host: a, password: one'));
  });

  it('is preserved when an administrator edits the account, and does not move to another one', async () => {
    const plant = await Plant.of({ a: {} });
    await plant.commit('kind: account\nname: ben\nkey: a long password, with a comma\nview: [devices]');
    const [{ text } = { text: '' }] = await plant.settle(plant.resources.get());
    const { access } = plant.node('a').parts;
    await plant.pass(100);
    const key = access.keyOf('ben');
    assert.deepEqual((await plant.commit(text)).changes, []);
    const edited = await plant.commit('{ kind: account, name: ben, key: !hidden secret, view: [cluster] }');
    assert.deepEqual(edited.changes, [{ id: 'account/ben', action: 'changed' }]);
    await plant.pass(100);
    assert.notEqual(key, undefined);
    assert.deepEqual(access.keyOf('ben'), key);
    await assert.rejects(plant.commit(text.replace('ben', 'eve')), /in place of !hidden, write the value/);
  });
});
