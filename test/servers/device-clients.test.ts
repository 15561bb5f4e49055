import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { until } from '../../bench/harness/clock.ts';
import { freePort } from '../../bench/harness/ports.ts';
import { readField } from '../../src/base/errors.ts';
import { type ClusterNode, createNode, startListener } from '../../src/index.ts';
import { readNamedBlock } from '../docs/snippets.ts';
import { rootFolder } from '../integration/process-fixture.ts';
import { replyTo } from '../features/devices/network/listeners/site.ts';
import { skipWithout } from './needs.ts';
import { ShellJobs } from './shell-jobs.ts';

const guideLines = (program: string, address: string): string[] =>
  ['http', 'coap', 'dtls']
    .flatMap((name) => readNamedBlock('docs/guide/other-protocols.md', name).split('\n'))
    .filter((line) => line.startsWith(`${program} `))
    .map((line) => line.replace(/127\.0\.0\.1:\d+/, address).replace('coap-client ', 'coap-client-notls '));

const pem = (name: string): string => join(rootFolder, 'test', 'fixtures', 'tls', `${name}.pem`);

describe('listeners with real clients', function suite() {
  this.timeout(90_000);
  const patient = { timeoutMs: 30_000 };
  let node: ClusterNode;
  let shell: ShellJobs;
  let reports: unknown[];
  const nextReport = (): Promise<unknown> =>
    until('a report', async () => reports.length > 0).then(() => reports.shift());
  const printed = (pattern: RegExp): Promise<void> => until(String(pattern), async () => pattern.test(shell.output));

  beforeEach(async () => {
    [shell, reports] = [new ShellJobs(join(rootFolder, 'test', 'servers')), []];
    node = createNode({ port: 0, seeds: [], logger: false });
    await node.start();
    node.bus.subscribe(
      '/device/*/*/message/property/report',
      ({ value }) => void reports.push(readField(value, 'properties')),
    );
  });

  afterEach(async () => {
    await node.stop();
    await shell.stop();
  });

  it('serve curl', async function test() {
    skipWithout(this, ['curl', '--version']);
    const { address } = await startListener(node, { listen: 'http://127.0.0.1:0' });
    const [report = '', poll = '', reply = ''] = guideLines('curl', address);
    await shell.run(report);
    assert.deepEqual(await nextReport(), { temperature: 71 });
    const result = node.devices.command('boiler/b1', 'fan', true, patient);
    await shell.run(poll);
    await shell.run(reply.replace(/\{.*\}/, replyTo(shell.output, 'done')));
    assert.deepEqual(await result, { status: 'replied', output: 'done' });
  });

  it('serve coap-client, with blocks in both directions', async function test() {
    skipWithout(this, ['which', 'coap-client-notls']);
    const { address } = await startListener(node, { listen: 'coap://127.0.0.1:0' });
    const [report = '', observe = ''] = guideLines('coap-client', address);
    const text = 'x'.repeat(3000);
    await shell.run(report);
    await shell.run(report.replace('71', `"${text}"`).replace('-m', '-b 64 -m'));
    assert.deepEqual(reports, [{ temperature: 71 }, { temperature: text }]);
    shell.start(observe);
    for (const input of ['small', text, 'last']) {
      shell.output = '';
      const result = node.devices.command('boiler/b1', 'load', input, patient);
      await printed(new RegExp(`^boiler/b1/command/load .*"${input}"}`));
      await shell.run(`coap-client-notls -m post -e '${replyTo(shell.output, 1)}' coap://${address}/boiler/b1/reply`);
      assert.deepEqual(await result, { status: 'replied', output: 1 });
    }
  });

  it('accept CBOR and SenML from coap-client, also with a delayed response', async function test() {
    skipWithout(this, ['which', 'coap-client-notls']);
    const { address } = await startListener(node, {
      listen: 'coap://127.0.0.1:0',
      // The client prints each message that it gets.
      authenticate: () => printed(/t:ACK c:0.00/).then(() => ({ kind: 'admitted', allows: () => true })),
    });
    const post = `coap-client-notls -v 7 -m post BODY coap://${address}/boiler/b1/report`;
    await shell.run(`stdbuf -o0 ${post.replace('BODY', "-t application/cbor -e '%a1%61%74%01'")}`);
    assert.match(shell.output, /t:CON c:2.04/);
    await shell.run(post.replace('BODY', `-t 110 -e '[{"n":"t","v":2}]'`));
    assert.deepEqual(reports, [{ t: 1 }, { t: 2 }]);
    const result = node.devices.command('boiler/b1', 'fan', true, { ...patient, wait: 'sent' });
    shell.start(`coap-client-notls -s 60 -A application/json coap://${address}/boiler/b1/command`);
    await result;
    await printed(/\{"topic":"boiler\/b1\/command\/fan","id":"[^"]+","input":true\}/);
  });

  it('serve coap-client through the DTLS proxy of the guide', async function test() {
    skipWithout(this, ['which', 'socat', 'coap-client-openssl']);
    const { address } = await startListener(node, { listen: 'coap://127.0.0.1:0' });
    const port = await freePort();
    const [proxy = '', report = ''] = [
      ...guideLines('socat', address),
      ...guideLines('coap-client-openssl', `127.0.0.1:${port}`),
    ].map((line) =>
      line.replaceAll(/([\w-]+)\.pem/g, (_all, name: string) =>
        pem(name.replace('server', 'node-a').replace('device', 'node-b').replace('ca', 'cluster-ca')),
      ),
    );
    shell.start(proxy.replace(':5684,', `:${port},`).replace('socat', 'socat -d -d'));
    await printed(/listening on/);
    await shell.run(report);
    assert.deepEqual(await nextReport(), { temperature: 71 });
    shell.start(report.replace(/-m post -e \S+/, '-s 60').replace(/report$/, 'command'));
    await node.devices.command('boiler/b1', 'fan', true, { ...patient, wait: 'sent' });
    await printed(/boiler\/b1\/command\/fan /);
  });

  it('serve nc on UDP', async function test() {
    skipWithout(this, ['which', 'nc']);
    const { address } = await startListener(node, { listen: 'udp://127.0.0.1:0' });
    shell.start(`echo 'boiler/b1/report {"t":1}' | nc -u ${address.replace(':', ' ')}`);
    assert.deepEqual(await nextReport(), { t: 1 });
    await node.devices.command('boiler/b1', 'fan', true, { wait: 'sent' });
    await printed(/^boiler\/b1\/command\/fan /);
  });

  it('poll and write a device of pymodbus', async function test() {
    skipWithout(this, ['/usr/bin/python3', '-c', 'from pymodbus.server import StartTcpServer']);
    const port = await freePort();
    shell.start(`/usr/bin/python3 modbus_device.py ${port}`);
    const registers = {
      volts: { input: 0, type: 'float32' },
      limit: { holding: 10, scale: 0.1, write: true },
      total: { holding: 11, type: 'int32', write: true },
      relay: { coil: 0, write: true },
      door: { discrete: 9 },
    } as const;
    await startListener(node, {
      connect: `modbus://127.0.0.1:${port}`,
      units: { 1: 'meter/hall' },
      registers,
      answerMs: 30_000,
    });
    assert.deepEqual(await nextReport(), { volts: 230.1, limit: 10, total: 6_553_700, relay: false, door: true });
    const output = { limit: 16.5, total: -70_000, relay: true };
    assert.deepEqual(await node.devices.command('meter/hall', 'write', output, patient), { status: 'replied', output });
  });

  for (const way of ['a converter', 'a modem', 'a serial line'] as const) {
    it(`poll and write a device of pymodbus in RTU frames through ${way}`, async function test() {
      skipWithout(this, ['/usr/bin/python3', '-c', 'import pymodbus.server, serial_asyncio']);
      skipWithout(this, ['which', 'socat']);
      const [port, folder] = [await freePort(), mkdtempSync(join(tmpdir(), 'serial-'))];
      const units = { 1: 'meter/hall' };
      const registers = {
        name: { holding: 0, type: 'text', count: 3, write: true },
        limit: { holding: 15, function: 16, write: true },
        missing: { holding: 16 },
        relay: { coil: 0, function: 15, write: true },
      } as const;
      const polls = { registers, answerMs: 10_000 };
      try {
        if (way === 'a serial line') {
          shell.start(`socat -d -d pty,raw,echo=0,link=${folder}/a pty,raw,echo=0,link=${folder}/b`);
          await printed(/starting data transfer/);
          shell.start(`/usr/bin/python3 modbus_device.py ${folder}/b`);
          await startListener(node, { connect: `serial://${folder}/a`, baud: 9600, units, ...polls, answerMs: 2000 });
        } else shell.start(`/usr/bin/python3 modbus_device.py ${port} rtu`);
        if (way === 'a converter') {
          await startListener(node, { connect: `modbus://127.0.0.1:${port}`, rtu: true, units, ...polls });
        } else if (way === 'a modem') {
          const { address } = await startListener(node, { listen: 'modbus://127.0.0.1:0', rtu: true, units, ...polls });
          shell.start(`socat TCP:127.0.0.1:${port},retry=300,interval=0.1 TCP:${address}`);
        }
        assert.deepEqual(await nextReport(), { name: '', limit: 100, relay: false });
        const output = { name: 'SN-12', limit: 7, relay: true };
        const result = await node.devices.command('meter/hall', 'write', output, patient);
        assert.deepEqual(result, { status: 'replied', output });
      } finally {
        rmSync(folder, { recursive: true });
      }
    });
  }

  it('reach mosquitto and pymodbus by TLS with client certificates', async function test() {
    skipWithout(this, ['ls', '/usr/sbin/mosquitto', '/usr/bin/mosquitto_pub', '/usr/bin/socat']);
    skipWithout(this, ['/usr/bin/python3', '-c', 'from pymodbus.server import StartTcpServer']);
    const [mqtts, modbus, modbuss] = [await freePort(), await freePort(), await freePort()];
    const tls = { ca: pem('cluster-ca'), cert: pem('node-b'), key: pem('node-b-key') };
    const settings = [
      `user root;allow_anonymous true;listener ${mqtts} 127.0.0.1;require_certificate true`,
      `cafile ${tls.ca};certfile ${pem('node-a')};keyfile ${pem('node-a-key')}`,
    ];
    shell.start(
      `f=$(mktemp); exec 3<$f; echo '${settings.join(';').replaceAll(';', '\n')}' >$f; rm $f; /usr/sbin/mosquitto -c /dev/fd/3`,
    );
    const listener = await startListener(node, { connect: `mqtts://localhost:${mqtts}`, tls });
    await until('the subscription', async () => listener.stats().network['clients'] === 1);
    await shell.run(
      `mosquitto_pub -h localhost -p ${mqtts} --cafile ${tls.ca} --cert ${tls.cert} --key ${tls.key} -q 1 -t a/b/report -m '{"t":1}'`,
    );
    assert.deepEqual(await nextReport(), { t: 1 });
    shell.start(`/usr/bin/python3 modbus_device.py ${modbus}`);
    shell.start(
      `socat OPENSSL-LISTEN:${modbuss},bind=127.0.0.1,fork,cert=${pem('node-a')},key=${pem('node-a-key')},cafile=${tls.ca} TCP:127.0.0.1:${modbus}`,
    );
    const registers = { limit: { holding: 10 } };
    await startListener(node, {
      connect: `modbuss://127.0.0.1:${modbuss}`,
      tls,
      units: { 1: 'meter/hall' },
      registers,
      answerMs: 30_000,
    });
    assert.deepEqual(await nextReport(), { limit: 100 });
  });

  for (const more of [{}, { version: '5', share: 'plant', clientId: 'gate' }] as const) {
    it(`reach mosquitto_pub and paho through mosquitto with ${JSON.stringify(more)}`, async function test() {
      skipWithout(this, ['ls', '/usr/sbin/mosquitto', '/usr/bin/mosquitto_pub']);
      skipWithout(this, ['/usr/bin/python3', '-c', 'import paho.mqtt']);
      const port = await freePort();
      shell.start(`/usr/sbin/mosquitto -v -p ${port}`);
      const listener = await startListener(node, { connect: `mqtt://127.0.0.1:${port}`, ...more });
      await until('the subscription', async () => listener.stats().network['clients'] === 1);
      await shell.run(`mosquitto_pub -h 127.0.0.1 -p ${port} -q 1 -t boiler/b1/report -m '{"t":1}'`);
      assert.deepEqual(await nextReport(), { t: 1 });
      const place = `hostname="127.0.0.1", port=${port}`;
      const echo = `publish.single("boiler/b1/reply", subscribe.simple("boiler/b1/command/+", ${place}).payload.replace(b"input", b"output"), ${place})`;
      shell.start(`/usr/bin/python3 -c 'from paho.mqtt import publish, subscribe; ${echo}'`);
      await printed(/boiler\/b1\/command\/\+/);
      assert.deepEqual(await node.devices.command('boiler/b1', 'fan', 3, patient), { status: 'replied', output: 3 });
    });
  }
});
