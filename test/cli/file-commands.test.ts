import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Ajv, type ValidateFunction } from 'ajv';
import { createProgram } from '../../src/cli/commands.ts';
import { must } from '../../src/base/assert.ts';
import { readNamedBlock } from '../docs/snippets.ts';
import { KeptTerminal } from './cli-fixture.ts';

async function run(...args: string[]): Promise<{ readonly code: number; readonly text: string }> {
  const terminal = new KeptTerminal();
  const code = await createProgram(terminal).run(args);
  return { code, text: [...terminal.lines, ...terminal.notes].join('\n') };
}

describe('scalebus check', () => {
  let folder = '';
  before(() => void (folder = mkdtempSync(join(tmpdir(), 'scalebus-check-'))));
  after(() => rmSync(folder, { recursive: true }));

  async function check(files: Readonly<Record<string, string>>, ...flags: string[]): ReturnType<typeof run> {
    for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text);
    const { code, text } = await run('check', ...Object.keys(files).map((name) => join(folder, name)), ...flags);
    return { code, text: text.replaceAll(`${folder}/`, '') };
  }

  it('detects each file type by its fields, and needs no environment variable', async () => {
    const config = readNamedBlock('docs/reference/dialect.md', 'secrets.yaml');
    const { code, text } = await check({
      'node.yaml': `${config}\nhub: [127.0.0.1:1]\ndata: data\n`,
      'plant.yaml': [
        'kind: stream\nname: s\ntopics: [/a]\nretention: { age: 30d }',
        'kind: account\nname: a\nkey: ${ACCOUNT_A}',
        'kind: rule\nname: r\nfrom: /a\nto: /b',
      ].join('\n---\n'),
      'cool.yaml': 'name: cool\nfrom: /a\nto: /b',
      'boiler.yaml': 'properties: { temperature: number }',
    });
    assert.deepEqual(text.split('\n'), [
      'node.yaml: ok (config)',
      'plant.yaml: ok (resources)',
      'cool.yaml: ok (rule)',
      'boiler.yaml: ok (product)',
    ]);
    assert.equal(code, 0);
  });

  it('reports file, line and column of the errors in all files', async () => {
    const { code, text } = await check({
      'node.yaml': 'label: a\ndrain: 5\nseeds: [x]',
      'plant.yaml': 'kind: stream\nname: s\ntopics: [/a]\nretention: { age: soon }\n---\nkind: strem\nname: t',
      'cool.yaml': 'name: cool\nfrom: /a\nwhere: value >\nto: /b',
    });
    assert.equal(code, 2);
    for (const line of [
      /node\.yaml:2:8: drain:/,
      /node\.yaml:3:9: seeds/,
      /plant\.yaml:4:\d+: retention\.age/,
      /plant\.yaml:6:1: kind/,
      /cool\.yaml:3:/,
    ]) {
      assert.match(text, line);
    }
  });

  it('finds errors that only arise from a combination of options', async () => {
    assert.match((await check({ 'a.yaml': 'registry: { session: 3s, heartbeat: 2s }' })).text, /^a\.yaml: .*heartbeat/);
    assert.match(
      (await check({ 'a.yaml': 'listen: 0.0.0.0:7700' })).text,
      /^warning: .*needs SCALEBUS_KEY\na\.yaml: ok/,
    );
  });

  it('only warns of a missing data directory, which often comes from a flag', async () => {
    for (const text of ['{ copies: 3, registry: true }', 'history: true']) {
      assert.match((await check({ 'a.yaml': text })).text, /^warning: .*needs --data or SCALEBUS_DATA\na\.yaml: ok/);
    }
  });

  it('rejects, with its location, what the console or the history would reject at startup', async () => {
    const cases = {
      'httpTrustedProxies: [nonsense]': /a\.yaml:1:22: .*IP address/,
      'httpOrigins: [nonsense]': /a\.yaml:1:15: .*a site without a path/,
      'history: { keep: 30d, keepSummaries: 1d }': /a\.yaml:1:10: .*keepSummaries.*30d/,
      'history: 7200000': /a\.yaml:1:10: .*such as 90d/,
    };
    for (const [yaml, fault] of Object.entries(cases)) {
      const { code, text } = await check({ 'a.yaml': `${yaml}\ndata: data\nhttp: 127.0.0.1:7780` });
      assert.match(text, fault);
      assert.equal(code, 2, yaml);
    }
  });

  it('warns of settings whose prerequisites are missing', async () => {
    const oidc = 'issuer: https://id.test, clientId: c, url: https://c.test, roles: {}, tls: { ca: nope.pem }';
    const cases = {
      'hub: [127.0.0.1:1]': /^warning: .*the edge needs --data/,
      [`httpOidc: { ${oidc} }`]: /^warning: .*httpOidc has no effect without http/,
      [`httpOidc: { ${oidc} }\nhttp: 127.0.0.1:7780`]: /^warning: .*httpOidc.tls names a file that is not/,
    };
    for (const [yaml, warning] of Object.entries(cases)) assert.match((await check({ 'a.yaml': yaml })).text, warning);
  });

  it('refuses a variable in the rule of a tenant', async () => {
    const rule =
      'kind: rule\nname: r\ntenant: t\nfrom: /a\nhttp: { url: https://a.test, headers: { key: "${RULE_X}" } }';
    assert.match((await check({ 'a.yaml': rule })).text, /^a\.yaml:5:.*a tenant reads no variable/);
  });

  it('points out that kind and name must be lowercase', async () => {
    assert.match(
      (await check({ 'a.yaml': 'Kind: stream\nName: s' })).text,
      /^a\.yaml:1:1: write kind in small letters/,
    );
  });

  it('refuses a number of slots that the broker refuses', async () => {
    assert.match((await check({ 'a.yaml': 'mqttBroker: { slots: 100 }' })).text, /a\.yaml:1:22: .*power of two/);
  });

  it('reports that a logger can only be set in code', async () => {
    assert.match((await check({ 'a.yaml': 'logger: false' })).text, /logger: this can only be set in code/);
  });

  it('checks the files that a config file names @slow', async () => {
    writeFileSync(join(folder, 'wrong.yaml'), 'name: w\nfrom: /a\nwhere: thrice(value) > 1\nto: /b');
    const cases = {
      'rules: [nope.yaml]': /nope\.yaml/,
      'rules: [wrong.yaml]': /wrong\.yaml:3:/,
      'products: [wrong.yaml]': /wrong\.yaml:\d/,
      'mqtt: 127.0.0.1:1883\ndevices: [wrong.yaml]': /wrong\.yaml:\d/,
      'mqtt: 127.0.0.1:1883\ndevices: [nope.mjs]': /nope\.mjs/,
      'devices: [tasmota]': /needs a broker/,
      'load: [nope.mjs]': /nope\.mjs/,
    };
    for (const [yaml, fault] of Object.entries(cases)) {
      const { code, text } = await check({ 'a.yaml': yaml }, '--as', 'config');
      assert.match(text, fault);
      assert.equal(code, 2, yaml);
    }
  });

  it('warns of what it cannot check here, and runs no module of a config file', async () => {
    writeFileSync(join(folder, 'own.mjs'), 'throw new Error("it ran");');
    writeFileSync(join(folder, 'own.yaml'), 'name: w\nfrom: /a\nwhere: thrice(value) > 1\nto: /b');
    const { code, text } = await check({
      'a.yaml': 'load: [own.mjs]\nrules: [own.yaml]\nmqtt: 127.0.0.1:1883\ndevices: [own.mjs, tasmota]\nmqttAcl: acl',
    });
    assert.match(text, /^warning: .*--load.*\nwarning: .*acl.*\na\.yaml: ok \(config\)$/);
    assert.equal(code, 0);
  });

  it('warns of an alarm that can never clear, in a rule file, a resource and the rules of a config file', async () => {
    const rule = 'name: hot\nfrom: /a\nwhere: value > 80\nalarm: { raise: value > 80 }';
    for (const files of [
      { 'hot.yaml': rule },
      { 'a.yaml': `kind: rule\n${rule}` },
      { 'a.yaml': 'rules: [hot.yaml]' },
    ]) {
      const { code, text } = await check(files);
      assert.match(text, /^warning: \w+\.yaml: rule hot: the alarm can never clear.*\n\w+\.yaml: ok/);
      assert.equal(code, 0);
    }
  });

  it('recognizes a config file that has only a key', async () => {
    assert.deepEqual(await check({ 'a.yaml': 'key: ${KEY}' }), { code: 0, text: 'a.yaml: ok (config)' });
  });

  it('accepts a bridge whose password file has a numeric name @slow', async () => {
    const bridge = 'kind: bridge\nname: b\nserver: http://127.0.0.1:1/\nforwards: [/a]\npassword: { file: 90 }';
    assert.deepEqual(await check({ 'a.yaml': bridge }), { code: 0, text: 'a.yaml: ok (resources)' });
  });

  it('requires --as if the fields do not identify the type', async () => {
    assert.match((await check({ 'a.yaml': 'name: a' })).text, /^a\.yaml: .*--as/);
    assert.deepEqual(await check({ 'a.yaml': 'name: a' }, '--as', 'config'), { code: 0, text: 'a.yaml: ok (config)' });
    assert.deepEqual(await check({ 'a.yaml': '' }), { code: 2, text: 'a.yaml: it is empty' });
  });

  it('accepts the steps of a loaded module', async () => {
    const module = join(folder, 'steps.mjs');
    writeFileSync(module, 'export const functions = { twice: (value) => value * 2 };');
    const rule = 'name: r\nfrom: /a\nwhere: twice(value) > 1\nto: /b';
    const forward = "{ from: /a, where: 'twice(value) > 1' }";
    const bridge = `kind: bridge\nname: b\nserver: http://127.0.0.1:1/\nforwards: [${forward}]`;
    const files = { 'rule.yaml': rule, 'plant.yaml': `kind: rule\n${rule}\n---\n${bridge}` };
    assert.equal((await check(files)).code, 2);
    assert.deepEqual(await check(files, '--load', module), {
      code: 0,
      text: 'rule.yaml: ok (rule)\nplant.yaml: ok (resources)',
    });
  });
});

describe('scalebus schema @slow', () => {
  let text = '';
  const checks = new Map<string, ValidateFunction>();
  before(async () => {
    ({ text } = await run('schema'));
    for (const [type, schema] of Object.entries(JSON.parse(text) as Record<string, object>)) {
      checks.set(type, new Ajv({ strict: true }).compile(schema));
    }
  });

  it('has the doc comments as descriptions', () => {
    assert.ok(/"description": "Time that `stop\(\)` gives running calls/.test(text));
    assert.ok(/"description": "Number of slots into which/.test(text));
  });

  it('refuses unknown fields and wrong values', () => {
    const [config, resources] = [must(checks.get('config'), 'config'), must(checks.get('resources'), 'resources')];
    assert.ok(config({ drain: '5s', mqtt_broker: { slots: 64 } }));
    assert.ok(!config({ mqttBroker: { slots: 0 } }));
    assert.ok(!config({ drain: 30 }));
    assert.ok(config({ registry: '127.0.0.1:1' }) && config({ registry: { voters: 'a:1,b:1,c:1' } }));
    assert.ok(resources({ kind: 'stream', name: 's', topics: ['/a'] }));
    assert.ok(!resources({ kind: 'stream', name: 's', topicz: ['/a'] }));
    assert.ok(!resources({ kind: 'strem', name: 's' }));
  });

  it('refuses an unknown type', async () => {
    assert.equal((await run('schema', 'node')).code, 2);
  });
});
