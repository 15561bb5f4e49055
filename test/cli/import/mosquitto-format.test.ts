import assert from 'node:assert/strict';
import { basename, dirname } from 'node:path';
import * as fc from 'fast-check';
import { parse } from 'yaml';
import { documentsToYaml } from '../../../src/cli/import/import-file.ts';
import type { ImportResult } from '../../../src/cli/import/import-format.ts';
import { mosquittoFormat } from '../../../src/cli/import/mosquitto-format.ts';
import { configFileFields } from '../../../src/cli/config-fields.ts';
import { read } from '../../../src/config/read.ts';
import { readField } from '../../../src/base/errors.ts';
import { resolveBrokerSettings } from '../../../src/features/broker/broker-settings.ts';

function convert(text: string, others: Readonly<Record<string, string>> = {}): Promise<ImportResult> {
  const paths = Object.keys(others);
  return mosquittoFormat.convert(
    { path: '/m/mosquitto.conf', text },
    {
      read: (path) => Promise.resolve({ path, text: others[path] ?? '' }),
      list: (folder) => Promise.resolve(paths.filter((path) => dirname(path) === folder).map((path) => basename(path))),
    },
  );
}

const toYaml = ({ files }: ImportResult, name: string): string => documentsToYaml(files.get(name) ?? []);
const leftOutOf = ({ leftOut }: ImportResult): string[] => leftOut.map(({ line, option }) => `${line} ${option}`);

/** Some options of the broker. */
function pick(imported: ImportResult, ...names: readonly string[]): unknown[] {
  const broker = readField(parse(toYaml(imported, 'scalebus.yaml')), 'mqttBroker');
  return names.map((name) => readField(broker, name));
}

const tlsLines = 'certfile c\nkeyfile k\ncafile a\n';
const passwords = [{ kind: 'password-file', file: '/m/pass word' }];

describe('the import of a mosquitto.conf', () => {
  it('binds to loopback if there is no listener, and requires a login if there is one', async () => {
    const names = ['listen', 'allowAnonymous', 'logins'];
    assert.deepEqual(pick(await convert(''), ...names), [['mqtt://127.0.0.1:1883'], true, undefined]);
    assert.deepEqual(pick(await convert('listener 1884'), ...names), [
      ['mqtt://0.0.0.0:1884'],
      undefined,
      [{ kind: 'accounts' }],
    ]);
  });

  it('reads included files in the order of mosquitto, and reports the location of skipped settings', async () => {
    const imported = await convert('pid_file /run/m.pid\npersistence true\ninclude_dir conf.d', {
      '/m/conf.d/B.conf': 'max_queued_messages 0\r\nfancy 1',
      '/m/conf.d/a.conf': '# a comment\n  listener 1883 ::1 # near\nmax_queued_messages 5\npassword_file pass word',
      '/m/conf.d/README': 'listener 9',
    });
    assert.deepEqual(pick(imported, 'listen', 'logins', 'queueMax'), [['mqtt://[::1]:1883'], passwords, 0]);
    assert.deepEqual(
      imported.leftOut.map(({ file, line }) => `${file}:${line}`),
      ['/m/mosquitto.conf:1', '/m/conf.d/B.conf:2'],
    );
    assert.match(toYaml(imported, 'scalebus.yaml'), /^data: data$/m);
  });

  it('gives each listener its own logins and certificates', async () => {
    const imported = await convert(`per_listener_settings true
      listener 0 /run/m.sock
      allow_anonymous true
      listener 8084
      protocol websockets
      certfile c.pem
      keyfile k.pem
      cafile ca.pem
      password_file pass word
      acl_file acl
      mount_point hall
      listener 8883
      certfile c.pem
      keyfile k.pem
      cafile ca.pem
      require_certificate true
      use_identity_as_username true`);
    const tls = { cert: '/m/c.pem', key: '/m/k.pem' };
    assert.deepEqual(pick(imported, 'listen', 'logins', 'allowAnonymous'), [
      [
        { url: 'unix:/run/m.sock', allowAnonymous: true },
        { url: 'wss://0.0.0.0:8084', tls, mountPoint: 'hall/', logins: passwords, aclFile: '/m/acl' },
        { url: 'mqtts://0.0.0.0:8883', tls: { ...tls, ca: '/m/ca.pem' }, logins: [{ kind: 'certificate' }] },
      ],
      undefined,
      undefined,
    ]);
    assert.deepEqual(leftOutOf(imported), ['8 cafile']);
  });

  it('exposes nothing that mosquitto protected with an unsupported feature', async () => {
    const open = 'allow_anonymous true\nlistener 8883\n';
    for (const lines of [
      'psk_hint a',
      'certfile c\nkeyfile k\ncapath d\nrequire_certificate true',
      'certfile c',
      `${tlsLines}use_identity_as_username true`,
    ]) {
      const imported = await convert(open + lines);
      assert.deepEqual(pick(imported, 'listen', 'allowAnonymous'), [undefined, undefined], lines);
      assert.ok(leftOutOf(imported).includes('2 listener'));
    }
    assert.deepEqual(pick(await convert(`${open}plugin a.so`), 'allowAnonymous'), [undefined]);
    assert.deepEqual(pick(await convert(`${open}bind_interface eth1`), 'listen'), [['mqtt://127.0.0.1:8883']]);
  });

  it('warns of each missing plugin, including global ones and those used with certificates', async () => {
    const global = await convert('per_listener_settings true\nglobal_plugin a.so\nlistener 1\nallow_anonymous true');
    assert.deepEqual(pick(global, 'allowAnonymous'), [undefined]);
    const certified = await convert(
      `plugin a.so\nlistener 1\n${tlsLines}require_certificate true\nuse_identity_as_username true`,
    );
    for (const { notes } of [global, certified]) assert.match(notes.join(), /WHAT A PLUGIN HAS REFUSED/);
  });

  it('warns that an IPv6 listener also accepts IPv4', async () => {
    for (const lines of ['listener 1 ::', 'listener 1\nsocket_domain ipv6']) {
      assert.match((await convert(lines)).notes.join(), /IPV4/);
    }
  });

  it('keeps TLS for a bridge that trusts the system CAs', async () => {
    const imported = await convert('connection c\naddress h:8883\ntopic #\nbridge_tls_use_os_certs true');
    assert.match(toYaml(imported, 'bridges.yaml'), /mqtts:\/\/h:8883/);
  });

  it('imports limits, and per-listener limits only if all listeners agree', async () => {
    const imported = await convert(`persistent_client_expiration 2m
      message_size_limit 2000000
      retain_available false
      queue_qos0_messages true
      allow_zero_length_clientid false
      log_type error
      listener 1
      max_qos 1
      max_connections -1
      listener 2
      max_qos 1`);
    const expected = {
      sessionExpiryMax: '60d',
      payloadMax: 2_000_000,
      packetMax: 2_065_536,
      retainAvailable: false,
      queueQos0: true,
      assignClientIds: false,
      logConnections: false,
      qosMax: 1,
      clientsMax: undefined,
    };
    assert.deepEqual(pick(imported, ...Object.keys(expected)), Object.values(expected));
    assert.deepEqual(leftOutOf(imported), ['6 log_type', '9 max_connections']);
  });

  it('writes a bridge without its password', async () => {
    const imported = await convert(`connection to.cloud
      address a.example fd00::1:8883
      topic # out 1 sensors/ plant/
      topic "" in 2 near far
      remote_username ann
      remote_password top secret
      bridge_cafile ca.pem
      round_robin true`);
    const text = toYaml(imported, 'bridges.yaml');
    assert.deepEqual(parse(text.replace('!file ', 'file ')), {
      kind: 'bridge',
      name: 'to_cloud',
      server: 'mqtts://a.example:1883',
      backupServer: ['mqtts://[fd00::1]:8883'],
      tls: { ca: 'file /m/ca.pem' },
      username: 'ann',
      password: { env: 'BRIDGE_TO_CLOUD_PASSWORD' },
      protoVer: 4,
      keepalive: '60s',
      forwards: [{ localTopic: 'sensors/#', remoteTopic: 'plant/#', qos: 1 }],
      subscription: [{ localTopic: 'near', remoteTopic: 'far', qos: 2 }],
    });
    assert.deepEqual(leftOutOf(imported), ['8 round_robin']);
    assert.doesNotMatch(JSON.stringify([imported.leftOut, imported.notes]), /secret/);
  });

  it('rejects an invalid value with its location', async () => {
    await assert.rejects(convert('\nallow_anonymous yes'), /mosquitto.conf:2: allow_anonymous: expected true or false/);
    await assert.rejects(convert('listener 70000'), /mosquitto.conf:1: listener: expected an integer/);
  });

  it('produces a valid node config, or an error with a line number, for any input @slow', async () => {
    const lines = fc.constantFrom(
      ...`listener 1883|listener 8883 localhost|listener 0 a.sock|port 1884|bind_address ::1|protocol websockets|certfile c|keyfile k|cafile a
        require_certificate true|use_identity_as_username true|per_listener_settings true|allow_anonymous true|allow_anonymous false
        password_file p|acl_file a|mount_point a|max_connections 0|max_qos 0|max_packet_size 0|max_inflight_messages 0|max_keepalive 0
        message_size_limit 268435455|persistent_client_expiration 999y|sys_interval 0|connection c|address h|topic # both|plugin p`
        .split(/\||\n/)
        .map((line) => line.trim()),
    );
    const values = fc.oneof(fc.string({ maxLength: 6 }), fc.integer().map(String));
    const damaged = fc.tuple(lines, values).map(([line, value]) => line.replace(/\S+$/, () => value));
    const files = fc.array(fc.oneof({ arbitrary: lines, weight: 12 }, damaged), { maxLength: 16, size: 'max' });
    let takenCount = 0;
    const property = fc.property(files, async (file) => {
      const [result] = await Promise.allSettled([convert(file.join('\n'))]);
      if (result.status === 'rejected') {
        return assert.match(String(result.reason), /conf:\d+: \w+: expected|same address/);
      }
      const config = read(configFileFields, parse(toYaml(result.value, 'scalebus.yaml')), { from: 'file' });
      const { listeners } = resolveBrokerSettings(readField(config, 'mqttBroker') ?? {});
      takenCount += 1;
      const isOpen = toYaml(result.value, 'scalebus.yaml').includes('allowAnonymous: true');
      const isAsked = file.some((line) => /^allow_anonymous\s+(?:true|1)/.test(line));
      return assert.ok(!isOpen || isAsked || listeners.every(({ address }) => address.host === '127.0.0.1'));
    });
    await fc.assert(property, { seed: 60, numRuns: Number(process.env['FUZZ_RUNS'] ?? 150) });
    assert.ok(takenCount > 50);
  });
});
