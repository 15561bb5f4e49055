import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { setTimeout } from 'node:timers/promises';
import { read } from '../../../src/config/read.ts';
import { finishNow } from '../../../src/base/time/slices.ts';
import { must } from '../../../src/base/assert.ts';
import { httpLoginFields, jwtLoginFields } from '../../../src/features/broker/logins/login-options.ts';
import { openDocument } from '../../../src/state/resources/api/open-document.ts';
import { readSources } from '../../../src/state/resources/read-sources.ts';
import { headPath, ResourceLog } from '../../../src/state/resources/resource-log.ts';
import { Plant } from './plant.ts';
import { showResource } from '../../../src/state/resources/api/hide-secrets.ts';
import { ruleFields } from '../../../src/features/rules/options.ts';

const secret = 'the real long secret 1234';
const account = (key: string): string => `kind: account\nname: e\nkey: ${key}\n`;

/** Some checks load their code. Simulated time must not run ahead meanwhile, or their deadline passes. */
async function commitInRealTime(plant: Plant, text: string): Promise<void> {
  const commit = plant.resources.apply([{ file: 'plant.yaml', text }]);
  const ended = Promise.allSettled([commit]).then(() => true);
  while (!(await Promise.race([ended, setTimeout(1, false)]))) await plant.pass(1);
  await commit;
}

describe('secrets of resources', function () {
  this.timeout(120_000);
  before(() => {
    process.env['ACCOUNT_OF_TEST'] = secret;
  });
  after(() => void Reflect.deleteProperty(process.env, 'ACCOUNT_OF_TEST'));

  const hasKey = (plant: Plant, key: string): boolean =>
    createHash('sha256')
      .update(key)
      .digest()
      .equals(plant.node('a').parts.access.keyOf('e') ?? new Uint8Array());

  for (const form of ['${ACCOUNT_OF_TEST}', '{ env: ACCOUNT_OF_TEST }']) {
    it(`come from the variable of ${form}, whose name is shown and whose value is not stored`, async () => {
      const plant = await Plant.of({ a: {} });
      await plant.apply(account(form));
      assert.ok(hasKey(plant, secret));
      assert.equal((await plant.settle(plant.resources.get()))[0]?.text, account(form));
      const { entries } = await plant.settle(plant.node('a').registry.list('/resources'));
      assert.ok(entries.length > 0 && !JSON.stringify(entries).includes(secret));
    });
  }

  it('come from a file, and keep ${ if it is doubled', async () => {
    const plant = await Plant.of({ a: {} });
    const files = { key: { base64: btoa(` ${secret}\${A}\n`) } };
    await plant.done(plant.resources.apply([{ file: 'f', text: account('!file key'), files }]));
    assert.ok(hasKey(plant, `${secret}\${A}`));
    await plant.apply(account('a long key with $${A} in it'));
    assert.ok(hasKey(plant, 'a long key with ${A} in it'));
  });

  const broker = (login: string): string => `kind: mqtt-broker\nname: b\nlogins: [${login}]`;
  const bridge = (fields: string): string => `kind: bridge\nname: b\nforwards: [/a]\n${fields}`;
  const foreign = '"${OTHER_SECRET_OF_THE_NODE}"';
  for (const text of [
    account(foreign),
    broker(`{ kind: jwt, secret: ${foreign} }`),
    broker(`{ kind: http, url: 'http://127.0.0.1:1', headers: { authorization: ${foreign} } }`),
    broker('{ kind: http, url: "http://127.0.0.1:1/?k=${OTHER_SECRET_OF_THE_NODE}" }'),
    broker(`{ kind: jwt, jwksUrl: ${foreign} }`),
    broker('{ kind: sql, query: q, database: "postgres://app:${OTHER_SECRET_OF_THE_NODE}@db/a" }'),
    `kind: mqtt-broker\nname: b\nlisten: mqtts://127.0.0.1:0\ntls: { cert: c, key: k, passphrase: ${foreign} }`,
    `kind: listener\nname: l\nconnect: mqtt://127.0.0.1\npassword: ${foreign}`,
    bridge(`server: tcp://t0\npassword: ${foreign}`),
    bridge('server: "tcp://app:${OTHER_SECRET_OF_THE_NODE}@t0"'),
    bridge(`server: http://t0\nheaders: { authorization: ${foreign} }`),
  ]) {
    it(`cannot reference an unrelated variable of the node: ${JSON.stringify(text)}`, async () => {
      const plant = await Plant.of({ a: {} });
      await assert.rejects(
        commitInRealTime(plant, text),
        /plant\.yaml:\d+:\d+: .* begin with [A-Z]+_, not OTHER_SECRET_OF_THE_NODE/,
      );
    });
  }

  it('are substituted in the URL of a login, unless an older version has stored it', () => {
    const url = 'http://127.0.0.1:1/${BROKER_A}?k=${BROKER_B}';
    const options = { from: 'file', variables: { BROKER_A: 'a/b', BROKER_B: 'c&d' } } as const;
    assert.equal(read(httpLoginFields, { url }, options).url, 'http://127.0.0.1:1/a/b?k=c%26d');
    assert.equal(read(jwtLoginFields, { jwksUrl: url }, options).jwksUrl, 'http://127.0.0.1:1/a/b?k=c%26d');
    assert.equal(read(httpLoginFields, { url }, { ...options, keepsPlaceholders: true }).url, url);
    assert.throws(() => read(httpLoginFields, { url: '${BROKER_A}' }, options), /url: give a URL with http/);
    assert.doesNotThrow(() => read(httpLoginFields, { url: '${BROKER_A}' }, { from: 'file' }));
  });

  it('are hidden in the tls of a rule, whose other keys are expressions', async () => {
    const rule = (key: string, passphrase: string): string =>
      `kind: rule\nname: r\nkey: device\nsteps:\n  - http:\n      TLS:\n        key: ${key}\n        pass_phrase: ${passphrase}\n`;
    const show = async (text: string): Promise<string> => {
      const { drafts } = await readSources([{ file: 'f', text }], () => '');
      return finishNow(showResource(must(drafts.get('rule/r'), 'a rule').resource, ruleFields));
    };
    assert.equal(await show(rule('|\n          a\n          b', 'c')), rule('!hidden secret', '!hidden secret'));
    assert.equal(await show(rule('${RULE_A}', '{ env: RULE_B }')), rule('${RULE_A}', '{ env: RULE_B }'));
  });

  it('make a resource fail on a node where the variable is missing', async () => {
    const plant = await Plant.of({ a: {} });
    const [report] = await plant.try(account('${ACCOUNT_THAT_IS_NOT_SET}'));
    assert.equal(report?.resources[0]?.reason, 'key: set the variable ACCOUNT_THAT_IS_NOT_SET on this node');
    assert.equal(plant.node('a').parts.access.keyOf('e'), undefined);
  });

  it('leave a query and a config unchanged', async () => {
    const query = "{ kind: sql, database: 'postgres://db/a', query: 'select ${username}' }";
    for (const text of [`${broker(query)}\n`, 'kind: config\nname: c\nvalue: ${ACCOUNT_OF_TEST}\n']) {
      const { drafts } = await readSources([{ file: 'f', text }], () => '');
      assert.equal([...drafts.values()][0]?.resource.source, text);
    }
  });

  it('keep a placeholder that an older version has stored, until the document is applied again', async () => {
    const plant = await Plant.of({ a: {} });
    const source = account('${ACCOUNT_OF_TEST}');
    const stored = { id: 'account/e', revision: 1, nodes: { tags: {} }, needs: [], source, files: {}, digest: 'old' };
    const changes = [{ id: stored.id, action: 'created' } as const];
    const { parts, head } = new ResourceLog().append(
      { revision: 1, atMs: 0, note: '', changes, resources: [stored] },
      'x',
    );
    for (const [path, value] of [...parts, [headPath, head] as const]) {
      await plant.settle(plant.node('a').registry.put(path, value));
    }
    const [report] = await plant.settle(plant.resources.wait(1));
    const { state, reason = '' } = must(report?.resources[0], 'a state');
    assert.equal(state, 'ready');
    assert.match(reason, /^key: the stored text \$\{ACCOUNT_OF_TEST\} is used as it is/);
    assert.ok(hasKey(plant, '${ACCOUNT_OF_TEST}'));
    assert.equal(openDocument(stored).keepsPlaceholders, true);
    await plant.apply(source);
    assert.ok(hasKey(plant, secret));
    assert.deepEqual((await plant.settle(plant.resources.status()))[0]?.resources, [{ id: stored.id, state: 'ready' }]);
  });
});
