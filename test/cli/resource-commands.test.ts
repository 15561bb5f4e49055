import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { mkdirSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { connectAsync } from 'mqtt';
import { z } from 'zod';
import { createProgram } from '../../src/cli/commands.ts';
import type { ClusterNode } from '../../src/node/cluster-node.ts';
import { createNode } from '../../src/node/create-node.ts';
import { createMqttBroker } from '../../src/features/broker/mqtt-broker.ts';
import { createMqttGateway } from '../../src/features/broker/mqtt-gateway.ts';
import { healthOf } from '../../src/host/node-health.ts';
import { MemoryRegistry } from '../../src/testing/memory-registry.ts';
import { readNamedBlock } from '../docs/snippets.ts';
import { makeFolder } from '../io/storage/real-folder.ts';
import { joinTimeoutMs } from '../patient-join.ts';
import { KeptTerminal } from './cli-fixture.ts';
import { resourceContract } from '../../src/state/resources/operations.ts';
import { dataKey } from '../fixtures/data-key.ts';

const codeKey = 'the key for code of documents';
const example = (name: string): string => readNamedBlock('docs/guide/resources.md', name).replace(/:188\d/, ':0');
const plant = example('plant.yaml');
const accounts = example('accounts.yaml');
const meters = example('meters.yaml');
const limits = example('limits.yaml');

/** The addresses on which a node has begun to listen. */
function listenersOf(node: ClusterNode): string[] {
  return Array.from(
    node.metricsText().matchAll(/^scalebus_network_clients\{.*address="(.*?)"/gm),
    ([, address = '']) => address,
  );
}

async function report(address: string | undefined, topic: string, payload: string): Promise<void> {
  assert.ok(address);
  const client = await connectAsync(`mqtt://${address}`, { reconnectPeriod: 0 });
  await client.publishAsync(topic, payload, { qos: 1 });
  await client.endAsync();
}

describe('the guide "Change a running cluster"', function () {
  this.timeout(120_000);
  let disk: ReturnType<typeof makeFolder>;
  let core: ClusterNode;
  let gate: ClusterNode;
  let env: Record<string, string>;
  let shared: { readonly port: 0; readonly logger: false; readonly registry: MemoryRegistry; readonly dataKey: string };

  beforeEach(async () => {
    disk = makeFolder();
    env = {};
    mkdirSync(join(disk.path, 'files'));
    shared = { port: 0, logger: false, registry: new MemoryRegistry(), dataKey };
    core = createNode({ ...shared, name: 'core', seeds: [], data: join(disk.path, 'core') });
    await core.start();
    await startGate(codeKey);
  });

  async function startGate(key: string | undefined): Promise<void> {
    gate = createNode({
      ...shared,
      name: 'gate',
      seeds: [core.address],
      joinTimeoutMs,
      tags: { role: 'gateway' },
      resources: { codeKey: key },
    });
    await gate.start();
    await Promise.all([core.startup.whenReady(), gate.startup.whenReady()]);
    for (const { rpc } of [core, gate]) {
      await rpc.whenAvailable(resourceContract, { instancesMin: 2, timeoutMs: 60_000 });
    }
  }

  afterEach(async () => {
    await Promise.all([gate.stop(), core.stop()]);
    disk.remove();
  });

  function write(name: string, content: string | Uint8Array): string {
    const path = join(disk.path, 'files', name);
    writeFileSync(path, content);
    return path;
  }

  /** Runs a command, checks its exit code, and returns all that it printed. */
  async function run(code: number, ...args: string[]): Promise<string> {
    const terminal = new KeptTerminal();
    Object.assign(terminal.env, env);
    const exit = await createProgram(terminal).run([...args, '--node', gate.address, '--timeout', '60000']);
    const text = [...terminal.lines, ...terminal.notes].join('\n');
    assert.equal(exit, code, text);
    return text;
  }

  it('applies, shows, changes, undoes and deletes', async () => {
    const file = write('plant.yaml', plant);
    assert.equal(await run(0, 'apply', '-f', file, '--wait'), example('applied'));
    await report(listenersOf(gate)[0], 'boiler/b1/report', '{"temperature":95}');
    assert.match(await run(0, 'stream', 'read', 'alarms', '--count', '1'), /\/alarm\/b1/);
    assert.equal(
      await run(0, 'apply', '-f', write('saved.yaml', await run(0, 'get', '--yaml'))),
      'revision 1, nothing changed',
    );
    write('plant.yaml', plant.replace('> 90', '>'));
    assert.match(await run(2, 'apply', '-f', file), /plant.yaml:8:38: expected/);
    write('plant.yaml', plant.replace('90', '80'));
    assert.match(
      await run(0, 'diff', '-f', file),
      /^rule\/hot changed\n(  .*\n){3}- where: .* 90\n\+ where: .* 80\n  to: .*$/,
    );
    await run(0, 'apply', '-f', file);
    assert.match(await run(0, 'get'), /rule\/hot +revision 2 +on all nodes\n.* on role=gateway/);
    await run(0, 'rollback', 'rule/hot', '--to', '1', '--wait');
    assert.match(await run(0, 'get', 'rule', 'hot'), /> 90/);
    assert.match(await run(0, 'history'), /\n3 .* rollback to 1: rule\/hot changed$/);
    assert.match(await run(2, 'delete', 'rule', 'hot'), /boilers needs rule\/hot/);
    await run(0, 'delete', '-f', file, '--wait');
    await run(3, 'get', 'rule/hot');
  });

  for (const kind of ['mqtt-broker', 'mqtt-gateway']) {
    it(`reports a port that is taken, and keeps the old ${kind} @slow`, async () => {
      const own = kind === 'mqtt-broker' ? plant : plant.replace('mqtt-broker', kind).replace('devices: true', '');
      await run(0, 'apply', '-f', write('plant.yaml', own), '--wait');
      const text = await run(1, 'apply', '-f', write('plant.yaml', own.replace('127.0.0.1:0', core.address)), '--wait');
      assert.ok(
        text.includes(`core: ready at revision 2\ngate: failed at revision 2\n  ${kind}/boilers failed: `),
        text,
      );
      await report(listenersOf(gate).at(-1), 'boiler/b1/report', '{}');
      await run(0, 'rollback', '--wait');
    });
  }

  it('applies a directory with accounts, settings and their files @slow', async () => {
    const values: unknown[] = [];
    for (const name of ['limits', 'table']) core.config.watch(name, z.unknown(), (value) => values.push(value));
    write('a.yaml', accounts);
    write('b.yml', Buffer.from(`\ufeff${limits.replaceAll('\n', '\r\n')}`, 'utf16le'));
    write('c.yaml', '{ kind: config, name: table, value: [!file t.csv, !file t.bin] }');
    write('t.csv', 'ä,1');
    write('t.bin', Uint8Array.of(200, 200));
    const folder = join(disk.path, 'files');
    assert.match(await run(2, 'apply', '-f', folder), /a.yaml:7:12: hall1.key cannot be read/);
    write('hall1.key', 'a very long secret text\n');
    await run(0, 'apply', '-f', folder, '--wait');
    assert.deepEqual(values, [{ ordersMax: 20 }, ['ä,1', Uint8Array.of(200, 200)]]);
    const { access } = createNode({ accounts: { hall1: 'a very long secret text' } }).parts;
    assert.deepEqual([...(core.parts.access.keyOf('hall1') ?? [])], [...(access.keyOf('hall1') ?? [0])]);
  });

  it('runs code only where sender and node have the same code key @slow', async () => {
    const decode = "() => ({ kind: 'report', device: { product: 'meter', id: 'm1' }, properties: { watts: 5 } })";
    write(
      'meter.js',
      `export const protocol = { name: 'meter', decode: ${decode}, encode() {}, findCommandTarget() {} };`,
    );
    const file = write('meters.yaml', meters);
    for (env of [{}, { SCALEBUS_CODE_KEY: 'another key of the same kind' }]) {
      assert.match(await run(2, 'apply', '-f', file), /meters.yaml:4:1: protocol: .*SCALEBUS_CODE_KEY/);
    }
    env = { SCALEBUS_CODE_KEY: codeKey };
    assert.match(await run(1, 'apply', '-f', file, '--wait'), /core: failed.*\n.*runs no code.*\ngate: ready/);
    const topics: string[] = [];
    gate.bus.subscribe('/device/*/*/message/**', ({ topic }) => void topics.push(topic));
    await report(listenersOf(gate)[0], 'anything', '5');
    assert.deepEqual(topics, ['/device/meter/m1/message/property/report']);
  });

  it('runs code again after a change of the code key, when its document is applied again @slow', async () => {
    write('meter.js', "export const protocol = { name: 'meter', decode() {}, encode() {}, findCommandTarget() {} };");
    const file = write('meters.yaml', `${meters}\nnodes: [gate]`);
    env = { SCALEBUS_CODE_KEY: codeKey };
    await run(0, 'apply', '-f', file, '--wait');
    await gate.stop();
    env = { SCALEBUS_CODE_KEY: 'the new key for code of documents' };
    await startGate(env['SCALEBUS_CODE_KEY']);
    assert.match(await run(1, 'status'), /applied with the SCALEBUS_CODE_KEY of the node/);
    await run(0, 'apply', '-f', file, '--wait');
  });

  it('runs a broker with accounts and attached files, and restores it after a wrong certificate @slow', async () => {
    const key = 'a very long secret text';
    const broker =
      'kind: mqtt-broker\nname: b\nnodes: [gate]\naclFile: !file acl\nlogins: [{ kind: accounts }, { kind: password-file, file: !file users }]\n';
    const connect = (username: string, password: string) =>
      connectAsync(`mqtt://${listenersOf(gate).at(-1) ?? assert.fail()}`, { username, password, reconnectPeriod: 0 });
    write('acl', 'user ann\ntopic read open\n');
    const salt = Buffer.alloc(12, 7);
    write(
      'users',
      `ann:$6$${salt.toString('base64')}$${createHash('sha512').update('secret').update(salt).digest('base64')}\n`,
    );
    await run(
      0,
      'apply',
      '--wait',
      '-f',
      write('b.yaml', `${broker}listen: 127.0.0.1:0\n---\n{ kind: account, name: bob, key: ${key} }`),
    );
    const bob = await connect('bob', key);
    const closed = new Promise<void>((resolve) => bob.once('close', resolve));
    await run(0, 'delete', 'account/bob', '--wait');
    await closed;
    await bob.endAsync(true);
    await assert.rejects(connect('bob', key), /refused/);
    write('wrong.pem', '-----BEGIN CERTIFICATE-----\nwrong\n');
    const secure = `${broker}listen: mqtts://127.0.0.1:0\ntls: { cert: !file wrong.pem, key: !file wrong.pem }`;
    assert.match(await run(1, 'apply', '--wait', '-f', write('b.yaml', secure)), /mqtt-broker\/b failed/);
    const ann = await connect('ann', 'secret');
    await ann.subscribeAsync('open');
    await assert.rejects(ann.subscribeAsync('closed'));
    await ann.endAsync();
  });

  it('shows a warning in the status, which changes the exit code only with --check', async () => {
    await run(0, 'status', '--check');
    healthOf(gate).raise({ kind: 'lost', subject: 'stream a', message: 'a gap', remedy: 'send it again' });
    assert.match(await run(0, 'status'), /gate: ready.*\n.*stream a lost: a gap/);
    assert.match(await run(1, 'status', '--check'), /needs attention: stream a.* \(the status has the details\)/);
  });

  it('exports no secret, and rejects an export whose secret is missing', async () => {
    await run(0, 'apply', '-f', write('a.yaml', accounts.replace('!file hall1.key', 'a very long secret text')));
    const exported = await run(0, 'get', '--yaml');
    assert.doesNotMatch(exported, /secret text/);
    await run(0, 'delete', 'account/hall1');
    assert.match(await run(2, 'apply', '-f', write('exported.yaml', exported)), /!hidden/);
  });

  it('runs no code that imports another file', async () => {
    env = { SCALEBUS_CODE_KEY: codeKey };
    write('other.js', "export const protocol = { name: 'meter', decode() {}, encode() {}, findCommandTarget() {} };");
    write('meter.js', "export { protocol } from './other.js';");
    assert.match(await run(2, 'apply', '-f', write('meters.yaml', meters)), /other\.js/);
  });

  it('tests the servers of a bridge without applying it', async () => {
    const server = createServer((_request, response) => response.end()).listen(0, '127.0.0.1');
    await once(server, 'listening');
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    const file = write('hook.yaml', `kind: bridge\nname: hook\nnodes: [core]\nserver: ${url}\nforwards: [/a]\n`);
    const reached = await run(0, 'bridge', 'test', file).finally(() => server.close().closeAllConnections());
    assert.match(reached, /^bridge\/hook {2}http:\S+ {2}reached from core in \d+ ms$/);
    assert.match(await run(1, 'bridge', 'test', file), /failed from core: .*ECONNREFUSED/);
    assert.deepEqual(await core.resources.get(), []);
  });

  it('opens no listener of a program if a part fails', async () => {
    let fail: ((error: Error) => void) | undefined;
    gate.startup.add('database', new Promise((_resolve, reject) => (fail = reject)));
    const refusals = [createMqttGateway, createMqttBroker].map((create) =>
      assert.rejects(create(gate, { listen: '127.0.0.1:0' }).start(), /database did not start: no table/),
    );
    assert.match(await run(4, 'status'), /gate: starting at revision 0\n  database starting/);
    fail?.(new Error('no table'));
    await Promise.all(refusals);
    assert.deepEqual(listenersOf(gate), []);
  });
});
