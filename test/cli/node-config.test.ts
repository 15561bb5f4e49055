import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { resolveNodeConfig } from '../../src/cli/node-config.ts';
import { configFileFields } from '../../src/cli/config-fields.ts';
import { wan } from '../../src/cluster/membership/node-profiles.ts';
import { type Field, formOf, isAllowedInFile } from '../../src/config/field.ts';
import { fields } from '../../src/config/kinds.ts';
import { read } from '../../src/config/read.ts';
import type { Flags } from '../../src/config/settings.ts';
import { consoleFields } from '../../src/console/console-options.ts';
import { must } from '../../src/base/assert.ts';
import { mqttBrokerFields } from '../../src/features/broker/options.ts';
import { findNodeDefinition } from '../../src/features/history/history-definition.ts';
import { nodeFields } from '../../src/node/options/node-fields.ts';
import { readNamedBlock } from '../docs/snippets.ts';

const key = 'a key of some length';

/** The path of each value below a declaration that a file could give. */
function listValues(field: Field, path = ''): readonly string[] {
  const form = formOf(field);
  if (!isAllowedInFile(field)) return [];
  if (form.kind === 'list' || form.kind === 'map') return listValues(form.item, `${path}.*`);
  if (form.kind === 'either') return form.choices.flatMap((one) => listValues(one, path));
  if (form.kind === 'union') return Object.values(form.groups).flatMap((one) => listValues(one, path));
  if (form.kind !== 'group') return [path];
  return Object.entries(form.shape).flatMap(([name, one]) => listValues(one, `${path}.${name}`));
}

describe('node configuration', () => {
  let folder = '';
  before(() => {
    folder = mkdtempSync(join(tmpdir(), 'scalebus-config-'));
  });
  after(() => rmSync(folder, { recursive: true }));

  it('reads the limit of the inbox of the history', () => {
    const config = join(folder, 'inbox.yaml');
    writeFileSync(config, 'history: { inboxMax: 128MiB }');
    const limits = [{ history: true }, { config }].map((flags) => {
      const { history } = read(nodeFields, resolveNodeConfig(flags, {}).node);
      return findNodeDefinition(history)?.settings.inboxBytesMax;
    });
    assert.deepEqual(limits, [2 ** 32, 2 ** 27]);
  });

  it('normalizes every form of the history option to one that a node accepts', () => {
    const config = join(folder, 'history.yaml');
    writeFileSync(config, 'history: { keep: 90d, keepSummaries: 100d }');
    const days = [{ history: true }, { history: '90d' }, { config }].map((flags) => {
      const { history } = read(nodeFields, resolveNodeConfig(flags, {}).node);
      const { keepMs, keepSummariesMs } = must(findNodeDefinition(history), 'a history').settings;
      return `${keepMs / 86_400_000} ${keepSummariesMs / 86_400_000}`;
    });
    assert.deepEqual(days, ['30 730', '90 730', '90 100']);
    assert.throws(() => resolveNodeConfig({ history: '90' }, {}), /such as 90d/);
  });

  it('takes the option copies from a flag, a variable and a file', () => {
    const config = join(folder, 'copies.yaml');
    writeFileSync(config, 'copies: 3');
    const data = folder;
    const configs = [
      resolveNodeConfig({ data, copies: '3' }, {}),
      resolveNodeConfig({ data }, { SCALEBUS_COPIES: '3' }),
      resolveNodeConfig({ data, config }, {}),
    ];
    for (const { node } of configs) assert.equal(read(nodeFields, node).copies, 3);
  });

  it('takes the limit of expressions from a variable and a file', () => {
    const config = join(folder, 'steps.yaml');
    writeFileSync(config, 'resources: { expressionStepsMax: 2000000 }');
    const variables = { SCALEBUS_EXPRESSION_STEPS_MAX: '2000000' };
    for (const { node } of [resolveNodeConfig({}, variables), resolveNodeConfig({ config }, {})]) {
      assert.equal(node.resources?.expressionStepsMax, 2_000_000);
    }
  });

  it('is empty without flags, environment and file', () => {
    assert.deepEqual(resolveNodeConfig({}, {}), {
      node: {},
      mqtt: undefined,
      http: undefined,
      rules: [],
      load: [],
      warnings: [],
    });
  });

  it('reads every key of a YAML file, with paths relative to its directory', () => {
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
      node: {
        name: 'gateway',
        host: '127.0.0.1',
        port: 7000,
        advertise: 'gate.example:7000',
        seeds: ['10.0.0.1:7700', 'dns:nodes.example:7700'],
        key: 'a key of some length',
        label: 'plant',
        data: join(folder, 'store'),
        accounts: { ship: '0123456789012345', hall1: { key: 'the secret of hall 1', roles: ['hall'] } },
        roles: { hall: { publish: ['/device/**'] } },
        tags: { zone: 'a', floor: '02' },
        insecure: true,
      },
      warnings: [],
      mqtt: {
        listen: ['[::1]:1883'],
        insecure: true,
        devices: false,
        queueMax: 5,
        aclFile: resolve(folder, '/etc/acl'),
        logins: [
          { kind: 'password-file', file: resolve(folder, '/etc/passwords') },
          { kind: 'jwt', secret: '0123' },
        ],
      },
      http: { listen: '127.0.0.1:7780', users: { anna: '0123' } },
      rules: [join(folder, 'rules/climate.yaml'), resolve(folder, '/etc/rule.yaml')],
      load: [join(folder, 'mine.js')],
    });
    assert.equal(resolveNodeConfig({}, { SCALEBUS_CONFIG: config }).node.name, 'gateway');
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
      [fromEnv.node.name, fromEnv.node.label, fromEnv.node.key, fromEnv.node.insecure],
      ['env', 'env', 'a key of the file', false],
    );
    assert.deepEqual([fromEnv.node.seeds, fromEnv.rules], [['env:1', 'env:2'], ['env.yaml']]);
    assert.deepEqual(
      [fromEnv.node.host, fromEnv.mqtt?.listen, fromEnv.node.advertise],
      ['env', ['127.0.0.2:2'], 'env:3'],
    );
    const flags = { config, name: 'flag', seed: ['flag:1'], rule: [], insecure: true, listen: 'flag:9' };
    const fromFlags = resolveNodeConfig(flags, env);
    assert.deepEqual([fromFlags.node.name, fromFlags.node.label, fromFlags.node.insecure], ['flag', 'env', true]);
    assert.deepEqual([fromFlags.node.seeds, fromFlags.rules, fromFlags.node.port], [['flag:1'], [], 9]);
  });

  it('accepts the linger time from the sizing guide', () => {
    const config = write(readNamedBlock('docs/guide/sizing.md', 'linger.yaml'));
    assert.equal(Reflect.get(resolveNodeConfig({ config }, {}).node, 'lingerMaxMs'), 50);
  });

  it('keeps proxyProtocol of the documented listener beside the address of the shipped deployments', () => {
    const config = write(readNamedBlock('docs/guide/load-balancer.md', 'proxied'));
    for (const file of ['deploy/compose.yaml', 'deploy/kubernetes.yaml']) {
      const [, address] = /SCALEBUS_MQTT\b\D+([\d.:]+)/.exec(readFileSync(file, 'utf8')) ?? [];
      const { mqtt, warnings } = resolveNodeConfig({ config, insecure: true }, { SCALEBUS_MQTT: must(address, file) });
      assert.deepEqual([mqtt?.listen, warnings], [[{ url: address, proxyProtocol: ['10.0.0.100'] }], []]);
    }
  });

  it('warns when a flag or variable replaces listeners of the file, and inherits no login from them', () => {
    const config = write(`mqttBroker:
      listen:
        - { url: 'mqtt://127.0.0.1', allowAnonymous: true }
        - { url: 127.0.0.1:1884, proxyProtocol: [10.0.0.100] }
        - 127.0.0.1:1885`);
    const { mqtt, warnings } = resolveNodeConfig({ config }, { SCALEBUS_MQTT: '127.0.0.1:1883,127.0.0.1:1885' });
    assert.deepEqual(mqtt?.listen, ['127.0.0.1:1883', '127.0.0.1:1885']);
    assert.equal(warnings.length, 2);
    assert.match(warnings[0] ?? '', /^SCALEBUS_MQTT replaces .* ignores allowAnonymous of the listener mqtt:/);
    assert.match(warnings[1] ?? '', /^SCALEBUS_MQTT replaces .* ignores the listener 127\.0\.0\.1:1884/);
  });

  it('accepts httpAccounts, which asks for what every console does', () => {
    const config = write('http: 0.0.0.0:7780\nhttpAccounts: true');
    assert.deepEqual(resolveNodeConfig({ config }, { SCALEBUS_HTTP_ACCOUNTS: 'true' }).http, {
      listen: '0.0.0.0:7780',
    });
  });

  it('ignores an empty variable', () => {
    const names = ['NAME', 'LISTEN', 'ADVERTISE', 'SEEDS', 'KEY', 'LABEL', 'INSECURE', 'MQTT', 'RULES', 'CONFIG'];
    const env = Object.fromEntries(names.map((name) => [`SCALEBUS_${name}`, '']));
    assert.deepEqual(resolveNodeConfig({}, env), resolveNodeConfig({}, {}));
  });

  it('names the source of a key that is too short, and does not show the key', () => {
    const config = write('key: secret');
    assert.throws(
      () => resolveNodeConfig({ config }, {}),
      /node\.yaml:1:6: key: .+ at least 16 characters, not 6 characters$/,
    );
    assert.throws(() => resolveNodeConfig({}, { SCALEBUS_KEY: 'secret' }), /SCALEBUS_KEY: .+ not 6 characters$/);
    assert.throws(() => resolveNodeConfig({ key: 'secret' }, {}), /--key: .+ not 6 characters$/);
  });

  it('reads a string verbatim, even where YAML would parse a number, a date or a boolean', () => {
    const keys = [
      '0123456789012345',
      '1234567890123456789',
      '1e5000000000000000',
      '2024-01-01 00:00:00',
      '0x10000000000000',
    ];
    for (const one of keys) assert.equal(resolveNodeConfig({ config: write(`key: ${one}`) }, {}).node.key, one);
    const config = write('name: &same 1.0\nlabel: *same\ntags: { a: true, b: }');
    const { name, label, tags } = resolveNodeConfig({ config }, {}).node;
    assert.deepEqual([name, label, tags], ['1.0', '1.0', { a: 'true', b: '' }]);
  });

  it('never shows the content of an invalid file, because it may be the key', () => {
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

  it('reads the passwords of users and accounts verbatim', () => {
    for (const a of ['0123', '1e5', '1234567890123456789']) {
      const config = write(`http: 127.0.0.1:0\nhttpUsers: { a: ${a} }\naccounts: { a: ${a.padEnd(16, '0')} }`);
      const { http, node } = resolveNodeConfig({ config }, {});
      assert.deepEqual([http?.users, node.accounts], [{ a }, { a: a.padEnd(16, '0') }]);
    }
  });

  it('accepts CR line endings and non-breaking spaces, and reports tabs and Markdown fences', () => {
    for (const text of ['name: a\rlabel: b\r', '\u00a0\u00a0name: a\n  label:\u00a0b']) {
      const { name, label } = resolveNodeConfig({ config: write(text) }, {}).node;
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
      assert.equal(resolveNodeConfig({ config }, {}).node.label, 'störung');
    }
    const expected = /node\.yaml:2:10: expected a file in UTF-8; save it in that encoding; found the byte 0xf6/;
    assert.throws(() => resolveNodeConfig({ config: write(Buffer.from(text, 'latin1')) }, {}), expected);
  });

  it('warns of an empty file, and of a placeholder that is not expanded', () => {
    const warningsOf = (text: string): string => resolveNodeConfig({ config: write(text) }, { A: 'a' }).warnings.join();
    for (const text of ['', '# nothing yet\n', '---\n', '{}']) assert.match(warningsOf(text), /node\.yaml is empty/);
    assert.match(warningsOf('label: ${A}'), /node\.yaml: label: \$\{A\} is not expanded/);
  });

  it('takes every option of createNode that is data', () => {
    const config = write(`
      profile: { kind: wan, nodes: 50 }
      port: 7001
      nodes: [{ name: a, address: 127.0.0.1:7001 }]
      drain: 30s
      rpc: { timeout: 2s, retry: { attempts: 2 } }
      bus: { window_max: 1MiB }
      metadata: hi
      edge: { hub: [127.0.0.1:1], bytesPerSecond: 64KiB }
    `);
    assert.deepEqual(resolveNodeConfig({ config }, { SCALEBUS_HUB_KEY: key }).node, {
      profile: wan(50),
      port: 7001,
      nodes: [{ name: 'a', address: '127.0.0.1:7001' }],
      drainMs: 30_000,
      rpc: { timeoutMs: 2000, retry: { attempts: 2 } },
      bus: { windowBytesMax: 1_048_576 },
      metadata: Uint8Array.of(104, 105),
      edge: { hub: ['127.0.0.1:1'], key, bytesPerSecond: 65_536 },
    });
    const lost = Object.keys(nodeFields.shape).filter(
      (name) => !isAllowedInFile(must(configFileFields.shape[name], name)),
    );
    assert.deepEqual(lost.toSorted(), ['authenticate', 'logger', 'metrics', 'middleware', 'storage']);
  });

  it('takes every declared option that is not code', () => {
    const inFile = new Set(listValues(configFileFields));
    const declared = fields({ ...nodeFields.shape, mqttBroker: mqttBrokerFields, httpConsole: consoleFields });
    assert.deepEqual(
      listValues(declared).filter((one) => !inFile.has(one)),
      [],
    );
  });

  it('accepts an address or fields for the files option, and lets a flag replace only the address', () => {
    const config = join(folder, 'files.yaml');
    const readFiles = (text: string, flags: Flags = {}) => {
      writeFileSync(config, text);
      return resolveNodeConfig({ config, ...flags }, {}).node.files;
    };
    const [listen, other] = ['127.0.0.1:8090', '127.0.0.1:8091'];
    assert.deepEqual(readFiles(`files: ${listen}\nfilesMax: 1KiB`), { listen, bytesMax: 1024 });
    assert.deepEqual(readFiles(`files: ${listen}`, { files: other }), { listen: other });
    const long = `files: { listen: '${listen}', countMax: 1 }`;
    assert.deepEqual(readFiles(long), { listen, countMax: 1 });
    assert.deepEqual(readFiles(long, { files: other }), { listen: other, countMax: 1 });
    assert.throws(() => readFiles('files: { countMax: many }'), /files\.countMax/);
    assert.throws(() => readFiles('files: nowhere'), /host:port/);
  });

  it('reads the options of the console, which its flags override', () => {
    const config = join(folder, 'console.yaml');
    writeFileSync(config, "httpConsole: { listen: '127.0.0.1:1', socketsMax: 5, users: { ann: { password: hers } } }");
    const written = { listen: '127.0.0.1:1', socketsMax: 5, users: { ann: { password: 'hers' } } };
    assert.deepEqual(resolveNodeConfig({ config }, {}).http, written);
    assert.deepEqual(resolveNodeConfig({ config, http: '127.0.0.1:2' }, {}).http, {
      ...written,
      listen: '127.0.0.1:2',
    });
  });

  it('resolves every secret, or names its variable', () => {
    writeFileSync(join(folder, 'secret'), `${key}\n`);
    const places = [
      'key: @',
      'acceptedKey: @',
      'acceptedKeys:\n  - @',
      'hub: [a:1]\nhubKey: @',
      'accounts:\n  a: @',
      'accounts:\n  a:\n    key: @',
      'http: 127.0.0.1:0\nhttpUsers:\n  a: @',
      'resources:\n  codeKey: @',
      'registry:\n  etcd:\n    servers: a:1\n    password: @',
      'registry:\n  mysql:\n    url: @',
    ];
    for (const place of places) {
      for (const form of ['${SECRET}', '{ env: SECRET }', '!file secret']) {
        const config = write(place.replace('@', () => form));
        assert.ok(JSON.stringify(resolveNodeConfig({ config }, { SECRET: key })).includes(`"${key}"`), place + form);
        if (form.includes('SECRET')) assert.throws(() => resolveNodeConfig({ config }, {}), /set the variable SECRET/);
      }
    }
  });

  it('does not read a key that a flag replaces', () => {
    assert.equal(resolveNodeConfig({ config: write('key: ${UNSET}'), key }, {}).node.key, key);
  });

  it('reads the registry as a boolean, addresses or fields, and lets the flag replace only the voters', () => {
    const registryOf = (text: string, flags: Flags = {}): unknown =>
      resolveNodeConfig({ config: write(`registry: ${text}`), ...flags }, {}).node.registry;
    assert.equal(registryOf('true', { registry: 'false' }), undefined);
    assert.deepEqual(registryOf('True', { registryAcceptDamage: true }), { voters: 'self', acceptDamage: true });
    assert.deepEqual(registryOf('false', { registry: true }), { voters: 'self' });
    assert.deepEqual(registryOf('[a:1]'), { voters: ['a:1'] });
    assert.deepEqual(registryOf('{ voters: [x:1], sessionMs: "5000", register: 007 }', { registry: 'a:1, b:1,c:1' }), {
      voters: ['a:1', 'b:1', 'c:1'],
      sessionMs: 5000,
      register: '007',
    });
  });

  const wrongFiles: readonly (readonly [string, RegExp])[] = [
    ['key: *a-long-generated-key', /node\.yaml:1:6: YAML finds no value here; put a string in single quotes/],
    ['httpUsers: { anna: !password }', /YAML finds no value here/],
    ['httpUsers: { anna: &password }', /YAML finds no value here/],
    ['roles: &all { hall: *all }', /YAML finds no value here/],
    ['nmae: x', /1:1: nmae: there is no such field; did you mean name/],
    ['name: [5]', /name: give a string/],
    ['name:', /name: give a string, not nothing/],
    ['seeds: a:1', /seeds: give an array of strings/],
    ['rules: [[1]]', /rules\[0\]: give a path/],
    ['tags: [zone]', /tags: give an object of strings/],
    ['insecure: "yes"', /insecure: give true or false/],
    ['listen: nowhere', /listen: give host:port.+ not 'nowhere'/],
    ['mqtt: ":1883"', /mqtt is ":1883"; expected HOST:PORT/],
    ['listen: a:1\nport: 2', /give listen, or host and port/],
    ['trace: true\ntelemetry: { sdk: false }', /trace and telemetry.sdk are the same/],
    ['name: a\n---\nkind: rule', /node\.yaml:3:1: a config file has one document/],
    ['key: !file none', /node\.yaml:1:\d+: ENOENT/],
    ['rpc: { servedMax: 20.000 }', /servedMax: 20\.000 may mean thousands/],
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
          assert.ok(error.message.includes(`config file ${config}`), error.message);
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

  it('reads a path tagged with !file as that path', () => {
    const file = join(folder, 'named.txt');
    writeFileSync(file, 'anna:hash\n');
    const config = write('mqtt: 127.0.0.1:1883\nmqttPasswords: !file named.txt\ndevices: [!file named.txt]');
    const { mqtt, devices } = resolveNodeConfig({ config }, {});
    assert.deepEqual([mqtt?.logins, devices], [[{ kind: 'password-file', file }], [file]]);
  });

  it('accepts an empty user and password for a registry', () => {
    const config = write('registry:\n  etcd:\n    servers: a:1\n    username:\n    password:\n');
    assert.deepEqual(resolveNodeConfig({ config }, {}).node.registry, {
      etcd: { servers: 'a:1', username: '', password: '' },
    });
  });

  it('names the flag or variable that is wrong', () => {
    assert.throws(() => resolveNodeConfig({ mqtt: 'x' }, {}), /--mqtt is "x"; expected HOST:PORT/);
    assert.throws(() => resolveNodeConfig({}, { SCALEBUS_LISTEN: 'x' }), /SCALEBUS_LISTEN: give host:port.+ not 'x'/);
    assert.throws(
      () => resolveNodeConfig({}, { SCALEBUS_INSECURE: 'yes' }),
      /SCALEBUS_INSECURE: give true or false, not 'yes'/,
    );
  });

  function write(text: string | Uint8Array): string {
    const file = join(folder, 'node.yaml');
    writeFileSync(file, text);
    return file;
  }
});
