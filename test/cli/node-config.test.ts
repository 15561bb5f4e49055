import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { resolveNodeConfig } from '../../src/cli/node-config.js';

describe('node configuration', () => {
  let folder = '';
  before(() => {
    folder = mkdtempSync(join(tmpdir(), 'scalebus-config-'));
  });
  after(() => rmSync(folder, { recursive: true }));

  it('is empty without flags, environment and file', () => {
    assert.deepEqual(resolveNodeConfig({}, {}), {
      name: undefined,
      listen: undefined,
      advertise: undefined,
      seeds: undefined,
      key: undefined,
      label: undefined,
      data: undefined,
      accounts: {},
      roles: {},
      edge: undefined,
      tags: {},
      insecure: false,
      mqtt: undefined,
      http: undefined,
      httpUsers: {},
      rules: [],
      load: [],
    });
  });

  it('reads every key of a YAML file, with paths from its folder', () => {
    const config = write(`
      name: gateway
      listen: 127.0.0.1:7000
      advertise: gate.example:7000
      seeds: ['10.0.0.1:7700', 'dns:nodes.example:7700']
      key: a key of some length
      label: plant
      data: store
      tags: { zone: a, floor: 02 }
      roles: { hall: { publish: [/device/**] } }
      accounts: { ship: 0123456789012345, hall1: { key: the secret of hall 1, roles: [hall] } }
      insecure: true
      mqtt: '[::1]:1883'
      mqttPasswords: /etc/passwords
      mqttAcl: /etc/acl
      mqttBroker: { queueMax: 5, devices: false, logins: [{ kind: jwt, secret: 0123 }] }
      http: 127.0.0.1:7780
      httpUsers: { anna: 0123 }
      rules: [rules/climate.yaml, /etc/rule.yaml]
      load: [mine.js]
    `);
    assert.deepEqual(resolveNodeConfig({ config }, {}), {
      name: 'gateway',
      listen: { host: '127.0.0.1', port: 7000 },
      advertise: 'gate.example:7000',
      seeds: ['10.0.0.1:7700', 'dns:nodes.example:7700'],
      key: 'a key of some length',
      label: 'plant',
      data: join(folder, 'store'),
      accounts: { ship: '0123456789012345', hall1: { key: 'the secret of hall 1', roles: ['hall'] } },
      roles: { hall: { publish: ['/device/**'] } },
      edge: undefined,
      tags: { zone: 'a', floor: '02' },
      insecure: true,
      mqtt: {
        listen: ['[::1]:1883'],
        insecure: true,
        devices: false,
        queueMax: 5,
        aclFile: '/etc/acl',
        logins: [
          { kind: 'password-file', file: '/etc/passwords' },
          { kind: 'jwt', secret: '0123' },
        ],
      },
      http: { host: '127.0.0.1', port: 7780 },
      httpUsers: { anna: '0123' },
      rules: [join(folder, 'rules/climate.yaml'), '/etc/rule.yaml'],
      load: [join(folder, 'mine.js')],
    });
    assert.equal(resolveNodeConfig({}, { SCALEBUS_CONFIG: config }).name, 'gateway');
  });

  it('prefers flags to variables, and variables to the file', () => {
    const config = write(
      'name: file\nlabel: file\nkey: a key of the file\nseeds: [file:1]\nrules: [file]\ninsecure: true',
    );
    const env = {
      SCALEBUS_NAME: 'env',
      SCALEBUS_LABEL: 'env',
      SCALEBUS_SEEDS: 'env:1, env:2,',
      SCALEBUS_RULES: 'env.yaml',
      SCALEBUS_INSECURE: 'false',
      SCALEBUS_LISTEN: 'env:1',
      SCALEBUS_MQTT: '127.0.0.2:2',
      SCALEBUS_ADVERTISE: 'env:3',
    };
    const fromEnv = resolveNodeConfig({ config }, env);
    assert.deepEqual(
      [fromEnv.name, fromEnv.label, fromEnv.key, fromEnv.insecure],
      ['env', 'env', 'a key of the file', false],
    );
    assert.deepEqual([fromEnv.seeds, fromEnv.rules], [['env:1', 'env:2'], ['env.yaml']]);
    assert.deepEqual(
      [fromEnv.listen, fromEnv.mqtt?.listen, fromEnv.advertise],
      [{ host: 'env', port: 1 }, ['127.0.0.2:2'], 'env:3'],
    );
    const flags = { config, name: 'flag', seed: ['flag:1'], rule: [], insecure: true, listen: 'flag:9' };
    const fromFlags = resolveNodeConfig(flags, env);
    assert.deepEqual([fromFlags.name, fromFlags.label, fromFlags.insecure], ['flag', 'env', true]);
    assert.deepEqual([fromFlags.seeds, fromFlags.rules, fromFlags.listen?.port], [['flag:1'], [], 9]);
  });

  it('ignores an empty variable', () => {
    const names = ['NAME', 'LISTEN', 'ADVERTISE', 'SEEDS', 'KEY', 'LABEL', 'INSECURE', 'MQTT', 'RULES', 'CONFIG'];
    const env = Object.fromEntries(names.map((name) => [`SCALEBUS_${name}`, '']));
    assert.deepEqual(resolveNodeConfig({}, env), resolveNodeConfig({}, {}));
  });

  it('names the source of a key that is too short, and does not show the key', () => {
    const config = write('key: secret');
    assert.throws(() => resolveNodeConfig({ config }, {}), /node\.yaml: key has 6 characters; expected at least 16/);
    assert.throws(() => resolveNodeConfig({}, { SCALEBUS_KEY: 'secret' }), /SCALEBUS_KEY has 6 characters/);
    assert.throws(() => resolveNodeConfig({ key: 'secret' }, {}), /--key has 6 characters/);
  });

  it('reads a text as it was typed, also where YAML reads a number, a date or a switch', () => {
    const keys = [
      '0123456789012345',
      '1234567890123456789',
      '1e5000000000000000',
      '2024-01-01 00:00:00',
      '0x10000000000000',
    ];
    for (const key of keys) assert.equal(resolveNodeConfig({ config: write(`key: ${key}`) }, {}).key, key);
    const config = write('name: &same 1.0\nlabel: *same\nseeds: [10.0.0.1:7700, true]');
    const { name, label, seeds } = resolveNodeConfig({ config }, {});
    assert.deepEqual([name, label, seeds], ['1.0', '1.0', ['10.0.0.1:7700', 'true']]);
  });

  it('never shows what a wrong file holds, because it may be the key', () => {
    for (const text of [
      'key: [topsecret]',
      'key: |topsecret',
      'key: !a!topsecret',
      'key: "a"topsecret',
      'key: ]topsecret',
      'key: *topsecret',
      '{ key:topsecret }',
      'key: "topsecret',
      'key: topsecret: x',
      'insecure: topsecret',
      '? topsecret\n: [',
    ]) {
      assert.throws(
        () => resolveNodeConfig({ config: write(text) }, {}),
        ({ message }: Error) => !message.includes('topsecret'),
      );
    }
  });

  it('reads the passwords of users and accounts as they were typed', () => {
    for (const a of ['0123', '1e5', '1234567890123456789']) {
      const config = write(`httpUsers: { a: ${a} }\naccounts: { a: ${a} }`);
      const { httpUsers, accounts } = resolveNodeConfig({ config }, {});
      assert.deepEqual([httpUsers, accounts], [{ a }, { a }]);
    }
  });

  it('reads white space of old editors and web pages, and names other habits', () => {
    for (const text of ['name: a\rlabel: b\r', '\u00a0\u00a0name: a\n  label:\u00a0b']) {
      const { name, label } = resolveNodeConfig({ config: write(text) }, {});
      assert.deepEqual([name, label], ['a', 'b']);
    }
    assert.throws(() => resolveNodeConfig({ config: write('tags:\n\tzone: a') }, {}), /node\.yaml:2:1: .+ no tabs/);
    assert.throws(() => resolveNodeConfig({ config: write('```yaml\nname: a') }, {}), /marks of a Markdown page/);
  });

  it('reads other encodings, or says which byte is wrong', () => {
    const text = 'name: gateway\r\nlabel: störung\r\n';
    const utf16 = Buffer.from(`\ufeff${text}`, 'utf16le');
    for (const bytes of [Buffer.from(`\ufeff${text}`), utf16, Buffer.from(utf16).swap16()]) {
      const config = write(bytes);
      assert.equal(resolveNodeConfig({ config }, {}).label, 'störung');
    }
    const expected = /node\.yaml:2:10: expected a file in UTF-8; save it in that encoding; found the byte 0xf6/;
    assert.throws(() => resolveNodeConfig({ config: write(Buffer.from(text, 'latin1')) }, {}), expected);
  });

  it('accepts an empty file', () => {
    assert.equal(resolveNodeConfig({ config: write('# nothing yet\n') }, {}).name, undefined);
  });

  const wrongFiles: readonly (readonly [string, RegExp])[] = [
    ['key: *a-long-generated-key', /node\.yaml:1:6: YAML finds no value here; put a text in single quotes/],
    ['httpUsers: { anna: !password }', /YAML finds no value here/],
    ['httpUsers: { anna: &password }', /YAML finds no value here/],
    ['roles: &all { hall: *all }', /YAML finds no value here/],
    ['nmae: x', /there is no key nmae; the keys are name, listen/],
    ['name: [5]', /name needs a text/],
    ['name:', /name needs a value after the colon/],
    ['seeds: a:1', /seeds needs a list of texts/],
    ['rules: [[1]]', /rules needs a list of texts/],
    ['tags: [zone]', /tags needs names and texts, such as { zone: a }/],
    ['insecure: "yes"', /insecure needs true or false/],
    ['listen: nowhere', /listen is "nowhere"; expected HOST:PORT/],
    ['mqtt: ":1883"', /mqtt is ":1883"; expected HOST:PORT/],
    ['- name', /expected keys and values such as "name: gateway"/],
    ['name: [', /node\.yaml:1:\d+: /],
    ['name: a\nname: b', /node\.yaml:2:1: Map keys must be unique/],
  ];
  for (const [text, message] of wrongFiles) {
    it(`refuses ${JSON.stringify(text)} and names file and key`, () => {
      const config = write(text);
      assert.throws(
        () => resolveNodeConfig({ config }, {}),
        (error: Error & { code?: string }) => {
          assert.equal(error.code, 'invalid-options');
          assert.match(error.message, new RegExp(`config file ${config}`));
          assert.match(error.message, message);
          return true;
        },
      );
    });
  }

  it('accepts devices from other machines only with insecure', () => {
    const refused = (by: string) => (error: Error & { code?: string }) =>
      error.code === 'insecure-address' && error.message.includes(`${by} is "10.0.0.1:1883"`);
    const config = write('mqtt: 10.0.0.1:1883');
    assert.throws(() => resolveNodeConfig({ config }, {}), refused(`config file ${config}: mqtt`));
    assert.throws(
      () => resolveNodeConfig({ mqtt: '10.0.0.1:1883', key: 'a key of some length' }, {}),
      refused('--mqtt'),
    );
    assert.deepEqual(resolveNodeConfig({ config, insecure: true }, {}).mqtt?.listen, ['10.0.0.1:1883']);
    assert.equal(resolveNodeConfig({ mqtt: 'localhost:1883' }, {}).mqtt?.devices, true);
    const { mqtt } = resolveNodeConfig({ mqtt: '10.0.0.1:1883, ws://10.0.0.1' }, { SCALEBUS_MQTT_PASSWORDS: 'users' });
    assert.deepEqual(mqtt?.listen, ['10.0.0.1:1883', 'ws://10.0.0.1']);
  });

  it('names the flag or variable that is wrong', () => {
    assert.throws(() => resolveNodeConfig({ mqtt: 'x' }, {}), /--mqtt is "x"; expected HOST:PORT/);
    assert.throws(() => resolveNodeConfig({}, { SCALEBUS_LISTEN: 'x' }), /SCALEBUS_LISTEN is "x"/);
    assert.throws(
      () => resolveNodeConfig({}, { SCALEBUS_INSECURE: 'yes' }),
      /SCALEBUS_INSECURE is "yes"; expected true/,
    );
  });

  function write(text: string | Uint8Array): string {
    const file = join(folder, 'node.yaml');
    writeFileSync(file, text);
    return file;
  }
});
