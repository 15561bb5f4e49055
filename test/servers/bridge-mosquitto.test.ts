import assert from 'node:assert/strict';
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify, stripVTControlCharacters } from 'node:util';
import { connectAsync, type MqttClient } from 'mqtt';
import { startMosquitto, untilListening } from '../../bench/harness/mosquitto.ts';
import { freePort } from '../../bench/harness/ports.ts';
import { createProgram } from '../../src/cli/commands.ts';
import { type ClusterNode, createMqttBroker, createNode } from '../../src/index.ts';
import { addsUp } from '../testing/scenarios/bridges/bridge-checker.ts';
import { KeptTerminal } from '../cli/cli-fixture.ts';
import { lineToPattern } from '../docs/run-snippets.ts';
import { readNamedBlock } from '../docs/snippets.ts';
import { eventually, Programs } from '../integration/process-fixture.ts';
import { joinTimeoutMs } from '../patient-join.ts';
import { skipWithout } from './needs.ts';

const execute = promisify(execFile);
const patienceMs = 90_000;
const urlOf = (port: number): string => `tcp://127.0.0.1:${port}`;
const ends: (() => unknown)[] = [];
let folder = '';

async function mosquitto(port: number, lines: readonly string[] = []): Promise<ChildProcess> {
  const server = await startMosquitto(folder, port, lines);
  ends.push(() => server.kill('SIGKILL'));
  return server;
}

async function watch(port: number, filter: string, seen: { topic: string; text: string; id: unknown }[] = []) {
  const client = await connectAsync(urlOf(port), { protocolVersion: 5, reconnectPeriod: 0 });
  ends.push(() => client.end(true));
  // The tests kill its server.
  client.on('error', () => client.end(true));
  client.on('message', (topic, payload, { properties }) =>
    seen.push({ topic, text: payload.toString(), id: properties?.userProperties?.['scalebus-id'] }),
  );
  await client.subscribeAsync(filter);
  return { client, seen };
}

async function startVoter(): Promise<ClusterNode> {
  const data = join(folder, 'data');
  const node = createNode({ port: 0, seeds: [], joinTimeoutMs, data, registry: true, logger: false });
  ends.push(() => node.stop());
  await node.start();
  return node;
}

async function startNode(fields: Record<string, unknown>): Promise<ClusterNode> {
  const node = await startVoter();
  await node.bridges.start('up', fields);
  return node;
}

function untilEmpty(node: ClusterNode, state: string): Promise<void> {
  return eventually(
    `an empty queue and the state ${state}`,
    async () => {
      const { counters, intake, state: current } = await node.bridges.info('up');
      assert.ok(addsUp(counters));
      return current === state && counters.waiting + counters.inFlight + intake.arriving === 0;
    },
    patienceMs,
  );
}

function startPrograms(): Programs {
  const programs = new Programs();
  ends.push(() => programs.stop());
  return programs;
}

describe('a bridge to mosquitto', function () {
  this.timeout(300_000);
  before(function () {
    skipWithout(this, ['sh', '-c', 'type mosquitto >&2 && type mosquitto_sub >&2 && type openssl >&2']);
  });
  beforeEach(() => void (folder = mkdtempSync(join(tmpdir(), 'scalebus-bridge-'))));
  afterEach(async () => {
    for (const end of ends.splice(0).toReversed()) await end();
    rmSync(folder, { recursive: true, force: true });
  });

  it('behaves as the page about failover describes', async () => {
    const ports = [await freePort(), await freePort(), await freePort()];
    const nodePort = await freePort();
    const block = (name: string): string =>
      readNamedBlock('docs/guide/bridges.md', name)
        .replaceAll(/188([456])/g, (_, digit: string) => String(ports[Number(digit) - 4]))
        .replace(/\.\/plant|cloud\.yaml/, (file) => join(folder, file));
    const lines = block('start')
      .split('\n')
      .map((line) => line.split(' ').slice(1));
    const broker = (index: number): ChildProcess => {
      const server = spawn('mosquitto', lines[index] ?? [], { stdio: 'ignore' });
      ends.push(() => server.kill('SIGKILL'));
      return server;
    };
    const address = `127.0.0.1:${nodePort}`;
    const type = async (step: string): Promise<string[]> => {
      const terminal = new KeptTerminal();
      for (const [program = '', ...words] of block(step)
        .split('\n')
        .map((line) => line.split(' '))) {
        if (program === 'scalebus') {
          assert.equal(
            await createProgram(terminal).run([...words, '--node', address, '--timeout', '60000']),
            0,
            terminal.notes.join(),
          );
        } else terminal.line((await execute(program, words, { timeout: patienceMs })).stdout);
      }
      const shown = stripVTControlCharacters(terminal.lines.join('\n'));
      return block(`${step}-output`)
        .split('\n')
        .flatMap((line) => (lineToPattern(line).test(shown) ? [] : [line, shown]));
    };
    const [first] = [broker(0), broker(1), broker(2)];
    await startPrograms()
      .runCommand('node', [...(lines[3] ?? []), '--listen', address, '--seed', address])
      .until(/plant/, 0, patienceMs);
    await eventually(
      'the registry',
      async () => (await createProgram(new KeptTerminal()).run(['get', '--node', address])) === 0,
      patienceMs,
    );
    await Promise.all(ports.map(untilListening));
    writeFileSync(join(folder, 'cloud.yaml'), block('failover'));
    assert.deepEqual(await type('apply'), []);
    first.kill('SIGINT');
    await once(first, 'exit');
    assert.deepEqual(await type('fail'), []);
    broker(0);
    await eventually('the return', async () => (await type('return')).length === 0, patienceMs);
  });

  it('loses nothing while its servers stop, are killed, refuse connections and return, and its node is killed', async () => {
    const ports = [await freePort(), await freePort(), await freePort()] as const;
    const [first, second] = [await mosquitto(ports[0]), await mosquitto(ports[1]), await mosquitto(ports[2])];
    const { seen } = await watch(ports[0], '#');
    for (const port of ports.slice(1)) await watch(port, '#', seen);
    const fields = {
      server: ports.map(urlOf),
      connect_timeout: '2s',
      probe: { every: '200ms', over: '0s' },
      queue: { copies: 2 },
      // The last of the two nodes must go on alone.
      whenSplit: 'both',
      forwards: ['/plant/*'],
    };
    const node = await startVoter();
    const home = startPrograms().run(
      'home',
      `import { createNode } from 'scalebus';
      const node = createNode({ port: 0, seeds: ['${node.address}'], data: ${JSON.stringify(join(folder, 'home'))} });
      await node.start();
      await node.bridges.start('up', ${JSON.stringify(fields)});
      console.log('at', node.address);`,
    );
    await home.until(/^at (\S+)\n/m, 0, patienceMs);
    await node.bridges.start('up', fields);
    const queue = await node.streams.open('bridge.up');
    await eventually('the copy', async () => (await queue.info()).copy === node.name, patienceMs);
    let count = 0;
    const send = (): Promise<unknown> =>
      Promise.all(Array.from({ length: 500 }, () => node.bridges.send('up', '/plant/a', (count += 1))));
    const arrive = async (state: string): Promise<void> => {
      await untilEmpty(node, state);
      await eventually('all messages', () => new Set(seen.map(({ text }) => text)).size === count, patienceMs);
    };
    first.kill('SIGSTOP');
    await send();
    await arrive('backup');
    first.kill('SIGCONT');
    await arrive('connected');
    first.kill('SIGKILL');
    await once(first, 'exit');
    const refusing = await mosquitto(ports[0], ['allow_anonymous false']);
    second.kill('SIGSTOP');
    await send();
    home.kill('SIGKILL');
    await send();
    await arrive('backup');
    refusing.kill('SIGKILL');
    await once(refusing, 'exit');
    await mosquitto(ports[0]);
    await arrive('connected');
    assert.equal(new Set(seen.map(({ id }) => id)).size, count);
    assert.equal((await node.bridges.info('up')).counters.delivered, count);
  });

  for (const more of [{ proto_ver: 4 }, { proto_ver: 5 }, { parts: 2 }]) {
    it(`carries one topic in both directions over TLS, without a loop: ${JSON.stringify(more)}`, async () => {
      const [plain, secure, own] = [await freePort(), await freePort(), await freePort()];
      const pem = join(folder, 'server.pem');
      await execute('openssl', [
        ...'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=cloud'.split(' '),
        '-keyout',
        pem,
        '-out',
        pem,
      ]);
      for (const path of [folder, pem]) chmodSync(path, 0o755);
      await mosquitto(plain, [
        'max_packet_size 5000',
        `listener ${secure} 127.0.0.1`,
        `cafile ${pem}`,
        `certfile ${pem}`,
        `keyfile ${pem}`,
        'require_certificate true',
      ]);
      const server = `tls+mqtt-tcp://127.0.0.1:${secure}`;
      const ssl = { cacertfile: pem, certfile: pem, keyfile: pem };
      const routes = {
        forwards: [{ local_topic: 'a/#', prefix: 'site/' }],
        subscription: [{ remote_topic: 'site/#', local_topic: '#' }],
      };
      // The certificate does not have the address of the first server.
      const node = await startNode({
        ...more,
        ...routes,
        server,
        ssl,
        backup_server: { server, ssl: { ...ssl, server_name: 'cloud' } },
        backoff: '10ms',
      });
      await createMqttBroker(node, { listen: `127.0.0.1:${own}`, confirm: 'handled', slots: 4 }).start();
      const [here, there] = [await watch(own, 'a/+'), await watch(plain, 'site/#')];
      await here.client.publishAsync('a/too/large', Buffer.alloc(6000), { qos: 1 });
      await here.client.publishAsync('a/b', 'up', { qos: 1 });
      // With version 4, each further attempt at the large message breaks the connection, and the server then repeats what is unacknowledged.
      await untilEmpty(node, 'backup');
      const { taken, delivered } = (await node.bridges.info('up')).counters;
      const deadLetters = (await node.streams.list()).filter(({ name }) => name.endsWith('.dead'));
      assert.deepEqual([taken, delivered, deadLetters.length], [2, 1, 1], 'the large message is a dead letter');
      await node.bridges.pause('up');
      await there.client.publishAsync('site/a/b', 'down', { qos: 1 });
      await node.bridges.resume('up');
      await eventually('the kept message', () => here.seen.some(({ text }) => text === 'down'), patienceMs);
      await untilEmpty(node, 'backup');
      assert.deepEqual(
        [...here.seen, ...there.seen].map(({ topic, text }) => `${topic} ${text}`),
        ['a/b up', 'a/b down', 'site/a/b up', 'site/a/b down'],
      );
      await eventually('the metrics', () => /scalebus_bridge_messages\{.*"delivered".*\} 1/.test(node.metricsText()));
    });
  }

  for (const protoVer of [4, 5]) {
    it(`keeps the newer retained values of both sides after an outage, with version ${protoVer}`, async () => {
      const [far, own] = [await freePort(), await freePort()];
      await mosquitto(far);
      const routes = { forwards: [{ localTopic: 'site/#' }], subscription: [{ remoteTopic: 'site/#' }] };
      const node = await startNode({ ...routes, server: urlOf(far), protoVer });
      await createMqttBroker(node, { listen: `127.0.0.1:${own}`, confirm: 'handled', slots: 4 }).start();
      const [here, there] = [await watch(own, 'site/#'), await watch(far, 'site/#')];
      const retain = ({ client }: typeof here, topic: string, text: string): Promise<unknown> =>
        client.publishAsync(`site/${topic}`, text, { qos: 1, retain: true });
      for (const topic of ['changed', 'deleted', 'both']) await retain(here, topic, 'old');
      await untilEmpty(node, 'connected');
      await node.bridges.pause('up');
      await retain(there, 'both', 'far');
      await retain(there, 'theirs', 'far');
      await retain(here, 'changed', 'new');
      await retain(here, 'deleted', '');
      await retain(here, 'both', 'new');
      await node.bridges.resume('up');
      await untilEmpty(node, 'connected');
      // A bridge takes messages in order, so this one comes after all that its subscription has brought.
      await eventually('the last message', async () => {
        await there.client.publishAsync('site/last', 'last', { qos: 1 });
        return here.seen.some(({ text }) => text === 'last');
      });
      const expected = ['site/both new', 'site/changed new', 'site/theirs far'];
      assert.deepEqual([await listRetained(own), await listRetained(far)], [expected, expected]);
    });

    it(`does not rerun commands that a backup server has queued, with version ${protoVer}`, async () => {
      const [first, backup] = [await freePort(), await freePort()];
      await mosquitto(backup);
      const { node, commands, logged } = await startReceiver({ protoVer }, first, backup);
      const { client } = await watch(backup, 'unused');
      await untilHeard(client, commands, 'before');
      const server = await mosquitto(first);
      await eventually('the end of the session', () => logged.some((line) => line.includes('has ended its session')));
      await client.publishAsync('commands/open', 'old', { qos: 1 });
      server.kill('SIGKILL');
      await untilEmpty(node, 'backup');
      await untilHeard(client, commands, 'after');
      assert.deepEqual([...new Set(commands)], ['before', 'after']);
    });
  }

  it('keeps its session if the backup is the same cluster', async () => {
    const [first, backup] = [await freePort(), await freePort()];
    const server = await mosquitto(first, [`listener ${backup} 127.0.0.1`, 'log_dest topic', 'log_type notice']);
    const { client, seen } = await watch(first, '$SYS/broker/log/N');
    const { node, commands } = await startReceiver({ clientId: 'plant' }, first, backup);
    const count = (text: string): number => seen.filter((one) => one.text.includes(text)).length;
    await eventually('the test of the two servers', () => count('Client plant-probe disconnected') === 3);
    await node.bridges.pause('up');
    await client.publishAsync('commands/open', 'kept', { qos: 1 });
    await node.bridges.resume('up');
    await eventually('the kept command', () => commands.includes('kept'));
    assert.deepEqual([count(' as plant ('), server.exitCode], [2, null]);
  });

  for (const kind of ['server', 'cluster']) {
    it(`stays connected to a ${kind} that uses the username as the client id`, async () => {
      const [first, backup] = [await freePort(), await freePort()];
      const byUser = 'use_username_as_clientid true';
      if (kind === 'server') await Promise.all([mosquitto(first, [byUser]), mosquitto(backup)]);
      else await mosquitto(first, [byUser, `listener ${backup} 127.0.0.1`, byUser]);
      const { node, commands, logged } = await startReceiver({ username: 'plant' }, first, backup);
      await eventually('the warning', () => logged.some((line) => line.includes('closes the connection of a bridge')));
      await untilEmpty(node, 'connected');
      const client = await connectAsync(urlOf(first), { username: 'sender', reconnectPeriod: 0 });
      ends.push(() => client.end(true));
      await untilHeard(client, commands, 'open');
    });
  }
});

async function startReceiver(fields: object, first: number, backup: number) {
  const [commands, logged]: [unknown[], string[]] = [[], []];
  const keep = (line: string): void => void logged.push(line);
  const logger = { error: keep, warn: keep, info: keep, debug: keep };
  const node = createNode({ port: 0, seeds: [], data: join(folder, 'data'), logger });
  ends.push(() => node.stop());
  await node.start();
  node.bus.subscribe('/command', ({ value }) => commands.push(value));
  await node.bridges.start('up', {
    ...fields,
    server: [urlOf(first), urlOf(backup)],
    probe: { every: '50ms', successes: 1, over: '0s' },
    backoff: '10ms',
    subscription: [{ remoteTopic: 'commands/#', to: '/command' }],
  });
  return { node, commands, logged };
}

function untilHeard(client: MqttClient, commands: readonly unknown[], text: string): Promise<void> {
  return eventually(`the command ${text}`, async () => {
    await client.publishAsync('commands/open', text, { qos: 1 });
    return commands.includes(text);
  });
}

/** Retained messages come before a live one that is published after the subscription. */
async function listRetained(port: number): Promise<string[]> {
  const { client, seen } = await watch(port, 'site/#');
  await client.subscribeAsync('end');
  await client.publishAsync('end', 'end');
  await eventually('the end of the retained messages', () => seen.some(({ topic }) => topic === 'end'));
  return seen.flatMap(({ topic, text }) => (['end', 'last'].includes(text) ? [] : `${topic} ${text}`)).toSorted();
}
