import assert from 'node:assert/strict';
import { parse } from 'yaml';
import { readBridge } from '../../../src/features/bridges/file/read-bridge.ts';
import { builtInConnectors } from '../../../src/features/bridges/built-in-connectors.ts';
import { createFileTools } from '../../../src/features/bridges/file-tools.ts';
import { MemoryRegistry } from '../../../src/testing/memory-registry.ts';
import { Simulator } from '../../../src/testing/simulator.ts';
import { readNamedBlock } from '../../docs/snippets.ts';
import { BridgeLab } from './bridge-lab.ts';

function read(text: string) {
  const { kind: _kind, name: _name, ...own } = parse(text) as Record<string, unknown>;
  const fields = { server: 'tcp://t0', forwards: ['/a'], ...own };
  return readBridge(
    { name: 'up', fields },
    new Map(Object.entries(builtInConnectors)),
    createFileTools(new Simulator({ seed: 1 }), {}, true),
  );
}

describe('a bridge file', function () {
  this.timeout(120_000);

  const mistakes: readonly (readonly [string, RegExp])[] = [
    ['server: mqtt-quic://t0', /no QUIC/],
    ['server: wss://t0', /a scheme of one type/],
    ['server: amqp://t0', /a scheme of one type/],
    ['server: t0:1883', /with its scheme/],
    ['server: tcp://me:hunter2@t0:99999', /^(?!.*hunter2).*a port from/],
    ['backup_server: [kafka://t1]', /one type/],
    ['keepalife: 5', /keepalife: this field is not used.*keepalive/],
    ['connect_timeout: 5', /with a unit/],
    ['max_send_queue_len: 5', /queue.messages/],
    ['password: { env: OTHER }', /begin with BRIDGE_/],
    ['password: { file: ../other }', /only files in \S*run.secrets.bridges;/],
    ['forwards: [{ from: /a, where: "valu > 1" }]', /forwards\[0\].where: expected/],
    ['forwards: [{ from: /a, where: "size(labels) > 1" }]', /forwards\[0\].where: expected/],
    ['forwards: [{ local_topic: a/+, remote_topic: "b/#" }]', /no # to fill/],
    ['forwards: []', /at least one/],
  ];
  for (const [text, message] of mistakes) {
    it(`refuses ${text}`, () => assert.rejects(read(text), { code: 'invalid-options', message }));
  }

  it('labels a webhook without the token in its path', async () => {
    const { servers, secrets } = await read(`server: https://t0/hooks/${'a1'.repeat(12)}?x=1`);
    assert.deepEqual([servers[0]?.label, secrets.describe(`no ${'a1'.repeat(12)}`)], ['https://t0/***', 'no ***']);
  });

  it('gives each server its own login, or the common one', async () => {
    const { servers } = await read(
      '{ username: u, password: p, ssl: true, hybrid_servers: [tcp://t0, "tcp://v:a%40b@[::1]:5", { server: tcp://t2, password: q, ssl: false }] }',
    );
    const opened = await Promise.all(servers.map((server) => server.open(false)));
    assert.deepEqual(
      opened.map(({ hosts, username, password, tls }) => [hosts[0]?.host, username, password, tls !== undefined]),
      [
        ['t0', 'u', 'p', true],
        ['::1', 'v', 'a@b', true],
        ['t2', 'u', 'q', false],
      ],
    );
  });

  for (const [page, name] of [
    ['guide/bridges', 'failover'],
    ['guide/bridges', 'cloud'],
    ['reference/bridges', 'servers'],
    ['reference/bridges/mqtt', 'cloud'],
    ['reference/from/emqx', 'emqx1'],
    ['reference/from/mosquitto', 'cloud'],
  ] as const) {
    it(`${name} of the page ${page} is valid`, async () => {
      await read(readNamedBlock(`docs/${page}.md`, name));
    });
  }

  it('runs as a resource on the selected node, and is shown without its secrets', async () => {
    const lab = new BridgeLab(['a', 'b']);
    const { cluster } = lab;
    await lab.open(
      { forwards: ['/other'] },
      { copies: 1, registry: new MemoryRegistry(cluster.network.machine('registry').clock) },
    );
    const { resources } = lab.node;
    const text =
      'kind: bridge\nname: cloud\nnodes: [b]\nserver: tcp://t1\nusername: me\npassword: 0123\nbackup_server: [mqtt-tcp://me:0123@t2]\nforwards: [{ from: /plant/*, key: topic }]\n';
    await cluster.settle(resources.apply([{ file: 'f', text }]));
    await cluster.pass(3000);
    lab.publish(1);
    await cluster.until(() => lab.arrivals[0]?.from === 'b');
    assert.equal(lab.targets[1].logins[0]?.password?.toString(), '0123');
    assert.match(JSON.stringify(await cluster.settle(resources.get())), /^(?!.*0123).*key: topic/);
    await cluster.settle(resources.delete(['bridge/cloud']));
    await cluster.pass(3000);
    await assert.rejects(lab.info('cloud'), { code: 'not-found' });
  });
});
