import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { createHash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, statSync } from 'node:fs';
import { createServer } from 'node:http';
import { type AddressInfo, createServer as createTcpServer } from 'node:net';
import { generate, type Packet, parser } from 'mqtt-packet';
import { createProgram } from '../../../src/cli/commands.ts';
import { read } from '../../../src/config/read.ts';
import { readField } from '../../../src/base/errors.ts';
import { simulationFlags } from '../../../src/features/devices/simulated/options.ts';
import {
  createMqttBroker,
  type DeviceSimulation,
  loadProducts,
  simulateDevices,
  type SimulationOptions,
} from '../../../src/index.ts';
import { KeptTerminal } from '../../cli/cli-fixture.ts';
import { lineToPattern } from '../../docs/run-snippets.ts';
import { readNamedBlock } from '../../docs/snippets.ts';
import { pem } from '../access/site.ts';
import { builtCommand, builtEntryUrl } from '../built-package.ts';
import { eventually } from '../process-fixture.ts';
import { RealBrokers } from '../real-brokers.ts';

const readBlock = (name: string): string => readNamedBlock('docs/guide/simulate.md', name);
const [model, typed, printed] = [readBlock('product'), readBlock('run'), readBlock('summary')];
const file = randomBytes(100_000);
const sha256 = createHash('sha256').update(file).digest('hex');
const order = { id: 'o1', title: 'f', version: '2.0', size: file.length, sha256, ticket: 't' };

describe('simulated devices', function () {
  this.timeout(120_000);
  const brokers = new RealBrokers();

  async function simulate(options: SimulationOptions): Promise<DeviceSimulation> {
    const simulation = await simulateDevices(options);
    brokers.onEnd(() => simulation.stop());
    return simulation;
  }

  /** Runs the command until the condition holds, and interrupts it. */
  async function run(words: readonly string[], env: object, holds: () => boolean | Promise<boolean>) {
    const terminal = new KeptTerminal();
    Object.assign(terminal.env, env);
    let isOver = false;
    const exit = createProgram(terminal)
      .run(['simulate', ...words, '--json'])
      .finally(() => (isOver = true));
    await eventually('the devices', () => isOver || holds(), 60_000).finally(() => terminal.abort.abort());
    return { code: await exit, summary: terminal.json[0], notes: terminal.notes.join('\n') };
  }

  it('log in, conform to their model, and execute commands, except for the fraction that fails', async () => {
    const { node, url } = await brokers.start({ devices: true, logins: [{ kind: 'devices' }] });
    const product = brokers.file('boiler.yaml', `${model}\nifInvalid: refuse`);
    await loadProducts(node, [product]);
    for (let at = 1; at <= 20; at += 1) {
      await node.devices.put(`boiler/sim-${at}`, { secrets: { password: `of sim-${at}` } });
    }
    const options = { product, brokers: url, count: 20, every: '50ms', qos: 1, failing: 0.2 } as const;
    const simulation = await simulate({ ...options, password: (id) => `of ${id}` });
    await simulation.online();
    await eventually('the directory', async () => (await node.devices.count()).online === 20);
    const refused: string[] = [];
    for await (const { device, status } of node.devices.commandAll({}, 'write', { target: 41 })) {
      if (status === 'failed') refused.push(device.replace('boiler/', ''));
    }
    assert.equal(refused.length, 4);
    assert.deepEqual(new Set(refused), new Set(simulation.ids.filter((id) => simulation.find(id)?.isFailing === true)));
    const good = `boiler/${simulation.ids.find((id) => !refused.includes(id))}`;
    await eventually('the value', async () => (await node.devices.read(good)).properties['target'] === 41);
    await eventually('reports', () => simulation.stats().reports > 200);
    const { dropped, writes, refusals, problems } = simulation.stats();
    assert.deepEqual({ dropped, writes, refusals, problems }, { dropped: 0, writes: 16, refusals: 4, problems: 0 });
    await simulation.stop();
    await eventually('the good-bye', async () => (await node.devices.get(good)).reason === 'left');
  });

  it('reconnect when their broker returns, and report why they are not online', async () => {
    const { node, broker, url } = await brokers.start({ devices: true });
    const simulation = await simulate({ product: { name: 'p' }, brokers: url, count: 3 });
    await simulation.online();
    await broker.stop();
    await eventually('a failed dial', () => /no program listens/.test(simulation.stats().lastProblem ?? ''));
    await assert.rejects(
      simulation.online({ timeoutMs: 1 }),
      /0 of 3 simulated devices are online.*no program listens/,
    );
    await createMqttBroker(node, { listen: new URL(url).host, slots: 4, devices: true }).start();
    await simulation.online();
    assert.equal(simulation.stats().connects, 6);
  });

  it('download over HTTP, resume with a range after an interruption, and reject a wrong file', async () => {
    const ranges: unknown[] = [];
    const server = createServer(({ url, headers: { range } }, response) => {
      const offset = Number(/\d+/.exec(range ?? '')?.[0] ?? 0);
      if (url === '/wrong') return void response.end(Buffer.alloc(file.length));
      ranges.push(range);
      response.writeHead(offset === 0 ? 200 : 206);
      return void response.end(offset === 0 ? file.subarray(0, 30_000) : file.subarray(offset));
    }).listen(0, '127.0.0.1');
    brokers.onEnd(() => server.close());
    await once(server, 'listening');
    const address = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    const { node, url } = await brokers.start({ devices: true });
    const simulation = await simulate({ product: { name: 'p' }, brokers: url, count: 2, installMs: 0 });
    await simulation.online();
    await node.devices.command('p/sim-1', 'firmware', { ...order, url: `${address}/right` });
    await node.devices.command('p/sim-2', 'firmware', { ...order, url: `${address}/wrong` });
    await eventually('the version', async () => (await node.devices.read('p/sim-1')).properties['firmware'] === '2.0');
    assert.deepEqual(ranges, [undefined, 'bytes=30000-']);
    const { updated, updatesFailed, updating, downloadedBytes, lastProblem } = simulation.stats();
    assert.deepEqual([updated, updatesFailed, updating, downloadedBytes], [1, 1, 0, 2 * file.length]);
    assert.match(lastProblem ?? '', /another SHA-256/);
  });

  it('stop with the error of the program, and refuse wrong options', async () => {
    const { url } = await brokers.start();
    const product = { name: 'p' };
    const simulation = await simulate({
      product,
      brokers: url,
      behavior: () => ({ measure: () => assert.fail('mine') }),
    });
    await assert.rejects(simulation.ended(), { code: 'handler-failed', message: /mine/ });
    for (const [wrong, message] of [
      [{ failing: 20 }, /failing/],
      [{ prefix: 'a/' }, /prefix: give ids/],
      [{ devices: ['a', 'a'] }, /each id once/],
      [{ brokers: 'mqtt://user:hidden@host' }, /give each broker as mqtt:..HOST:PORT or mqtts:..HOST:PORT$/],
    ] as const) {
      await assert.rejects(simulate({ product, brokers: url, ...wrong }), { code: 'invalid-options', message });
    }
  });

  it('run as the guide says, also with a product of the cluster and a file of passwords', async () => {
    const open = await brokers.start({ devices: true });
    const product = brokers.file('boiler.yaml', model);
    const terminal = new KeptTerminal();
    const words = typed.replace('boiler.yaml', product).replace('--for 3s', `--broker ${open.url}`).split(' ');
    const exit = createProgram(terminal).run(words.slice(2));
    await eventually('all report', async () => 'mode' in (await open.node.devices.read('boiler/sim-100')).properties);
    await eventually('all are online', async () => (await open.node.devices.count()).online === 100);
    terminal.abort.abort();
    assert.equal(await exit, 0);
    for (const line of printed.split('\n')) assert.match(`${terminal.lines.join('\n')}\n`, lineToPattern(line));

    const { node, url } = await brokers.start({ devices: true, logins: [{ kind: 'devices' }] });
    await loadProducts(node, [product]);
    await node.devices.put('boiler/007', { secrets: { password: 'own' } });
    const flags = ['--node', node.address, '--broker', url, '--devices', brokers.file('d.csv', 'id,password\n007,own')];
    const good = await run(
      ['boiler', ...flags],
      {},
      async () => 'mode' in (await node.devices.read('boiler/007')).properties,
    );
    assert.deepEqual([good.code, readField(good.summary, 'online')], [0, 1]);
    const unknown = await run(['pump', ...flags], {}, () => false);
    assert.match(unknown.notes, /has no product pump; it has boiler/);
    const refused = await run([product, '--broker', url, '--count', '1', '--for', '1s'], {}, () => false);
    assert.deepEqual([refused.code, /no device came online/.test(refused.notes)], [5, true]);
  });

  it('trust only the CA of --ca, and take one password for all from a variable', async () => {
    const tls = { cert: pem('node-a'), key: pem('node-a-key') };
    const { node, url } = await brokers.start({
      devices: true,
      listen: 'mqtts://127.0.0.1:0',
      tls,
      logins: [{ kind: 'devices' }],
    });
    await node.devices.put('boiler/sim-1', { secrets: { password: 'shared' } });
    const words = [brokers.file('boiler.yaml', model), '--broker', url, '--count', '1', '--ca'];
    const env = { SCALEBUS_DEVICE_PASSWORD: 'shared' };
    const wrong = await run(
      [...words, brokers.file('other.pem', pem('stranger-ca')), '--for', '500ms'],
      env,
      () => false,
    );
    assert.equal(wrong.code, 5);
    const hasReported = async (): Promise<boolean> => 'mode' in (await node.devices.read('boiler/sim-1')).properties;
    assert.equal((await run([...words, brokers.file('ca.pem', pem('cluster-ca'))], env, hasReported)).code, 0);
  });

  it('use several brokers round-robin, and start at the number of --first', async () => {
    const [one, other] = [await brokers.start({ devices: true }), await brokers.start({ devices: true })];
    const list = async (): Promise<string[][]> =>
      Promise.all(
        [one, other].map(async ({ node }) => (await node.devices.list()).devices.map(({ device }) => device)),
      );
    const words = [
      brokers.file('boiler.yaml', model),
      '--broker',
      one.url,
      '--broker',
      other.url,
      '--count',
      '2',
      '--first',
      '7',
    ];
    await run(words, {}, async () => (await list()).flat().length === 2);
    assert.deepEqual(new Set((await list()).map(String)), new Set(['boiler/sim-7', 'boiler/sim-8']));
  });

  it('pick the same failing devices for the same seed, which fail only at the configured operation', async () => {
    const { node, url } = await brokers.start({ devices: true });
    const findFailing = async (options = {}): Promise<string> => {
      const simulation = await simulate({
        product: { name: 'p' },
        brokers: url,
        count: 10,
        failing: 0.5,
        fails: 'update',
        ...options,
      });
      await simulation.online();
      const failing = simulation.ids.filter((id) => simulation.find(id)?.isFailing === true);
      assert.equal((await node.devices.command(`p/${failing[0]}`, 'write', { on: true })).status, 'replied');
      await simulation.stop();
      return failing.join();
    };
    const first = await findFailing();
    assert.equal(await findFailing(), first);
    assert.notEqual(await findFailing({ seed: 2 }), first);
  });

  it('take values and commands from the program', async () => {
    const { node, url } = await brokers.start({ devices: true });
    const behavior = (id: string) => ({ measure: () => ({ own: id }), command: (name: string) => `${name} done` });
    await (await simulate({ product: { name: 'p' }, brokers: url, count: 1, every: '50ms', behavior })).online();
    assert.deepEqual(await node.devices.command('p/sim-1', 'ring'), { status: 'replied', output: 'ring done' });
    await eventually('the value', async () => (await node.devices.read('p/sim-1')).properties['own'] === 'sim-1');
  });

  it('report every 10 s, send an event every 10 minutes, and install in 2 s', () => {
    const { everyMs, eventEveryMs, installMs } = read(simulationFlags, {}, { ownerName: 'a simulation' });
    assert.deepEqual([everyMs, eventEveryMs, installMs], [10_000, 600_000, 2000]);
  });

  it('speak MQTT 5, and count the messages that a slow broker does not read as dropped', async () => {
    const versions: unknown[] = [];
    const server = createTcpServer((socket) => {
      const send = (packet: Packet): unknown => socket.write(generate(packet, { protocolVersion: 5 }));
      const reader = parser().on('packet', (packet) => {
        if (packet.cmd === 'subscribe') send({ cmd: 'suback', messageId: packet.messageId ?? 0, granted: [1] });
        if (packet.cmd !== 'connect') return;
        versions.push(packet.protocolVersion);
        send({ cmd: 'connack', reasonCode: 0, sessionPresent: false });
      });
      socket.on('data', (bytes: Buffer) => reader.parse(bytes)).on('error', () => socket.destroy());
    }).listen(0, '127.0.0.1');
    brokers.onEnd(() => server.close());
    await once(server, 'listening');
    const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
    const simulation = await simulate({ product: { name: 'p' }, brokers: address, count: 1, qos: 1, every: '1ms' });
    await eventually('a dropped report', () => simulation.stats().dropped > 0);
    assert.deepEqual(versions, [5]);
  });

  it('say in their status line why they cannot connect @slow', async () => {
    const { url } = await brokers.start({ devices: true, logins: [{ kind: 'devices' }] });
    const terminal = new KeptTerminal();
    const exit = createProgram(terminal).run([
      'simulate',
      brokers.file('boiler.yaml', model),
      '--broker',
      url,
      '--count',
      '1',
      '--json',
    ]);
    await eventually('a status line', () => terminal.notes.length > 0).finally(() => terminal.abort.abort());
    await exit;
    assert.match(terminal.notes[0] ?? '', /^0\/1 online.*; .*wrong user name or password/);
  });

  it('are provisioned once, keep their passwords for the next run, and download in parts', async () => {
    const { url } = await brokers.start();
    const cluster = await brokers.connect(url);
    const heard: string[] = [];
    cluster.on('message', (topic, payload) => {
      const answer = topic.replace('ask', 'answer');
      const { id, offset, length } = JSON.parse(payload.toString()) as { id: string; offset: number; length: number };
      heard.push(`${topic} ${payload.toString()}`);
      if (topic.endsWith('provision')) cluster.publish(answer, JSON.stringify({ id, output: { password: 'own' } }));
      if (topic.endsWith('file')) cluster.publish(`${answer}/${offset}`, file.subarray(offset, offset + length));
      if (payload.includes('"1.0.0"')) {
        cluster.publish('boiler/sim-1/command/firmware', JSON.stringify({ id: 'c', input: order }));
      }
    });
    await cluster.subscribeAsync(['+/+/ask/+', '+/+/report']);
    const passwords = brokers.file('passwords.jsonl');
    const words = [
      brokers.file('boiler.yaml', model),
      '--broker',
      url,
      '--count',
      '1',
      '--install',
      '0',
      '--passwords',
      passwords,
    ];
    for (const provisioned of [1, 0]) {
      heard.length = 0;
      const { summary } = await run(words, { SCALEBUS_PRODUCT_SECRET: 'secret' }, () => heard.join().includes('"2.0"'));
      assert.deepEqual(
        ['provisioned', 'updated', 'downloadedBytes'].map((name) => readField(summary, name)),
        [provisioned, 1, file.length],
      );
    }
    assert.equal(readFileSync(passwords, 'utf8'), '{"device":"boiler/sim-1","entry":{"secrets":{"password":"own"}}}\n');
    if (process.platform !== 'win32') assert.equal(statSync(passwords).mode & 0o777, 0o600);
  });

  it('add passwords only to a file that can be read again', async () => {
    const { url } = await brokers.start();
    const cluster = await brokers.connect(url);
    cluster.on('message', (topic) => cluster.publish(topic.replace('ask', 'answer'), '{"output":{"password":"own"}}'));
    await cluster.subscribeAsync('+/+/ask/provision');
    const words = [brokers.file('boiler.yaml', model), '--broker', url, '--count', '1', '--passwords'];
    const add = (path: string) =>
      run([...words, path], { SCALEBUS_PRODUCT_SECRET: 'secret' }, () => readFileSync(path, 'utf8').includes('own'));
    const [csv, other] = ['id,password\nb1,old\n', '{"device":"boiler/b1","entry":{}}'];
    const [table, lines] = [brokers.file('devices.csv', csv), brokers.file('cut.jsonl', other)];
    assert.match((await add(table)).notes, /--passwords: .* is a table/);
    assert.equal(readFileSync(table, 'utf8'), csv);
    await add(lines);
    assert.equal(readFileSync(lines, 'utf8').split('\n')[0], other);
  });

  it('report the limit of open files, before the start and when it is reached later', function limit() {
    if (process.platform !== 'linux') this.skip();
    const limited = (...words: string[]): string =>
      spawnSync('bash', ['-c', 'ulimit -n 200 && exec "$@"', '-', process.execPath, ...words], { encoding: 'utf8' })
        .stderr;
    assert.match(
      limited(
        builtCommand(),
        'simulate',
        brokers.file('boiler.yaml', model),
        '--count',
        '1000',
        '--broker',
        '127.0.0.1:1',
      ),
      /1000 devices need 1064 open files, and this process may have 200: raise the limit with ulimit -n/,
    );
    const program = `
      import { openSync } from 'node:fs';
      import { createServer } from 'node:net';
      import { simulateDevices } from '${builtEntryUrl()}';
      const server = createServer().listen(0, '127.0.0.1').unref();
      await new Promise((resolve) => server.on('listening', resolve));
      const simulation = await simulateDevices({ product: { name: 'p' }, brokers: '127.0.0.1:' + server.address().port, count: 100 });
      try { for (;;) openSync('/dev/null'); } catch (error) { if (error.code !== 'EMFILE') throw error; }
      await simulation.ended().catch((error) => console.error(error.message));
      process.exit();`;
    assert.match(limited(brokers.file('limit.mjs', program)), /may open no more files: raise the limit with ulimit -n/);
  });
});
