import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { parseAllDocuments } from 'yaml';
import { type HoconValue, readHocon } from '../../../src/cli/import/hocon.ts';
import { documentsToYaml } from '../../../src/cli/import/import-file.ts';
import { nanomqFormat } from '../../../src/cli/import/nanomq-format.ts';
import { ClusterError } from '../../../src/base/errors.ts';
import { readSources } from '../../../src/state/resources/read-sources.ts';
import { BridgeLab } from '../../features/bridges/bridge-lab.ts';

const path = '/n/nanomq.conf';

async function convert(text: string) {
  const noFile = (): Promise<never> => Promise.reject(new Error('it reads no other file'));
  const { files, leftOut, notes } = await nanomqFormat.convert({ path, text }, { read: noFile, list: noFile });
  const yaml = documentsToYaml(files.get('bridges.yaml') ?? []);
  const bridges = parseAllDocuments(yaml).map((document) => document.toJS() as Record<string, unknown>);
  return { yaml, bridges, notes, leftOut: leftOut.map(({ line, option }) => `${line} ${option}`) };
}

const plant = `listeners.tcp { bind = "0.0.0.0:1883" }
bridges.mqtt.cloud {
  server = "mqtt-tcp://t0:1883"   # the usual one
  backup_server = [
    "mqtt-tcp://t1:1883"
    "mqtt-quic://t2:14567",
  ]
  clientid = 0042
  keepalive = 20
  will { topic = "state", payload = "off # line", properties = { will_delay_interval = 5, content_type = "" } }
  conn_properties = { receive_maximum = 10, user_property { site = hall 7 } }
  forwards = [
    { local_topic = "sensor/#", remote_topic = "", prefix = "up/", retain = 2 }
    { local_topic = "state", remote_topic = "states/7", retain = 1, qos = 0 }
  ]
  subscription = [{ remote_topic = "cmd/#", local_topic = "#", qos = 2, retain_handling = 2 }]
  max_send_queue_len = 32
}
bridges.mqtt.cloud.proto_ver = 5
bridges.mqtt.cache { disk_cache_size = 1000 }
`;

function toPlain({ content }: HoconValue): unknown {
  if (typeof content === 'string') return content;
  if (!(content instanceof Map)) return content.map(toPlain);
  return Object.fromEntries(Array.from(content, ([name, value]) => [name, toPlain(value)]));
}

describe('the import of the bridges of NanoMQ', () => {
  it('converts a block, and reports the line of each skipped setting', async () => {
    assert.ok(nanomqFormat.recognizes({ path, text: plant }));
    const { bridges, leftOut } = await convert(plant);
    assert.deepEqual(bridges, [
      {
        kind: 'bridge',
        name: 'cloud',
        server: 'mqtt-tcp://t0:1883',
        backupServer: ['mqtt-tcp://t1:1883'],
        clientId: '0042',
        protoVer: 5,
        cleanStart: true,
        keepalive: '20s',
        connProperties: { receiveMaximum: 10, userProperty: { site: 'hall 7' } },
        will: { topic: 'state', payload: 'off # line', properties: { willDelayInterval: '5s' } },
        forwards: [
          { localTopic: 'sensor/#', prefix: 'up/' },
          { localTopic: 'state', remoteTopic: 'states/7', qos: 0, retain: true },
        ],
        subscription: [{ remoteTopic: 'cmd/#', localTopic: '#', retainHandling: 2, qos: 2 }],
      },
    ]);
    assert.deepEqual(leftOut, [
      '1 listeners',
      '4 bridges.mqtt.cloud.backup_server',
      '10 bridges.mqtt.cloud.will.properties.content_type',
      '17 bridges.mqtt.cloud.max_send_queue_len',
      '20 bridges.mqtt.cache',
    ]);
    assert.deepEqual((await convert(plant.replaceAll('\n', '\r\n'))).bridges, bridges);
  });

  it('produces a bridge that fails over to the backup server @slow', async () => {
    const [{ kind: _kind, name: _name, ...fields } = {}] = (await convert(plant)).bridges;
    const lab = await new BridgeLab().open();
    lab.targets[0].set('killed');
    await lab.cluster.settle(lab.node.bridges.start('cloud', fields));
    lab.node.bus.publish('/mqtt/sensor/1', 'warm');
    await lab.time(() => lab.arrivals.length > 0);
    assert.deepEqual(
      lab.arrivals.map(({ target, packet }) => `${target} ${packet.topic}`),
      ['t1 up/sensor/1'],
    );
  });

  it('writes no secret, and keeps certificate verification on', async () => {
    const { yaml, notes, leftOut } = await convert(`bridges { mqtt { "my cloud" {
      server = tls+mqtt-tcp://cloud:8883 // without quotes
      password = "planted-1"
      ssl { key_password = planted-2, keyfile = key.pem, cacertfile = "/certs/ca.pem", verify_peer = false }
      forwards = ["a/#"]
    } } }`);
    assert.doesNotMatch(yaml + notes.join(), /planted/);
    assert.match(yaml, /server: tls\+mqtt-tcp:\/\/cloud:8883\n[^]*ca: !file .*ca\.pem/);
    assert.match(notes.join(), /BRIDGE_MY_CLOUD_PASSPHRASE.*BRIDGE_MY_CLOUD_PASSWORD/);
    assert.deepEqual(leftOut, ['4 bridges.mqtt.my cloud.ssl.verify_peer']);
  });

  it('ends a comment at the end of its line, not at a comma', async () => {
    const lines = [
      'bridges.mqtt.a { # one',
      'server = tcp://a',
      'forwards = ["a"]',
      'proto_ver = 5 // was 4, enable = off',
      '}',
    ];
    for (const end of ['\n', '\r']) {
      const { bridges, leftOut } = await convert(lines.join(end));
      assert.deepEqual([bridges.map((bridge) => bridge['protoVer']), leftOut], [[5], []]);
    }
  });

  it('is suggested by the error if such a file is applied', async () => {
    const plain = 'bridges {\n  mqtt.a { server = "tcp://a" }\n}';
    for (const text of [plant, plant.replaceAll('  ', '\t'), plain]) {
      const { faults } = await readSources([{ file: path, text }], () => '');
      assert.match(faults[0]?.message ?? '', /NanoMQ.*scalebus import FILE/);
    }
    const { faults } = await readSources([{ file: path, text: 'bridges: {\nname: [' }], () => '');
    assert.doesNotMatch(faults[0]?.message ?? 'NanoMQ', /NanoMQ/);
  });

  it('uses hybrid servers only when they are switched on', async () => {
    const block = 'bridges.mqtt.a { server = "tcp://a", forwards = ["a"], hybrid_servers = ["tcp://a", "tcp://b"] }\n';
    assert.deepEqual((await convert(block)).leftOut, ['1 bridges.mqtt.a.hybrid_servers']);
    const { bridges } = await convert(`${block}bridges.mqtt.a.hybrid_bridging = true`);
    assert.deepEqual(bridges[0]?.['backupServer'], ['tcp://b']);
  });

  for (const [text, message] of [
    ['bridges.mqtt.a {\n server = "tcp://a"\n', /:3: expected a closing }/],
    ['bridges.mqtt.a {\n password "secret }', /:2: expected = or {$/],
    ['bridges.mqtt.a { server = "tcp://a"\n forwards = ["a"], proto_ver = 6 }', /:2: .*proto_ver: .* from 3 to 5/],
    ['bridges.mqtt.a { server = "tcp://a"\n forwards = [\n sensor/#\n] }', /:3: expected quotes around a topic with #/],
    ['bridges.mqtt.a { server = "tcp://a"\n forwards = [{ local_topic = a qos = 1 }] }', /:2: expected a comma/],
    ['bridges.other = []', /no block bridges.mqtt.NAME and no list/],
    [`a = ${'['.repeat(100_000)}`, /at most 32 levels/],
  ] as const) {
    it(`refuses with ${String(message)}`, () => assert.rejects(convert(text), message));
  }

  it('parses any JSON document of strings like JSON.parse', async () => {
    const text = fc.string().filter((one) => one !== '__proto__');
    const value = fc.oneof(text, fc.array(text), fc.dictionary(text, text, { noNullPrototype: true }));
    await fc.assert(
      fc.property(fc.dictionary(text, value, { noNullPrototype: true }), fc.nat(2), (document, indent) => {
        const content = readHocon({ path, text: JSON.stringify(document, undefined, indent) });
        assert.deepEqual(toPlain({ line: 1, content }), document);
      }),
      { seed: 34 },
    );
  });

  it('converts or rejects any corrupt file @slow', () =>
    fc.assert(
      fc.property(fc.nat(plant.length), fc.nat(20), fc.constantFrom(...'{}[]",=.#\n\\ x'.split('')), (at, cut, put) =>
        convert(plant.slice(0, at) + put + plant.slice(at + cut)).then(
          () => true,
          (error: unknown) => error instanceof ClusterError && error.code === 'invalid-options',
        ),
      ),
      { seed: 34, numRuns: 300 },
    ));
});

describe('the list bridges.mqtt.nodes of NanoMQ', () => {
  const link = 'server = "tcp://a:1883", backup_server = ["tcp://b:1883"], clientid = c';

  it('produces the same bridges as named blocks', async () => {
    const blocks = await convert(`bridges.mqtt { up { ${link}, forwards = [a] }, two { ${link}, forwards = [b] } }`);
    const list = await convert(
      `bridges.mqtt.nodes = [{ name = up, ${link}, forwards = [a] }, { name = two, connector { ${link} }, forwards = [b] }]`,
    );
    assert.equal(list.bridges.length, 2);
    assert.deepEqual(list, blocks);
  });
});
