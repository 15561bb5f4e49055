/** What a client without a login can send to each port of the measured node. After each case, a real client must still be served. */
import assert from 'node:assert/strict';
import { createCipheriv } from 'node:crypto';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { get } from 'node:http';
import { createConnection, type Socket } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { WebSocket } from 'ws';
import { readField } from '../../src/base/errors.ts';
import { askApi, awaitTopic, type MeasuredNode, postByCoap, type Rig, startBroker } from './rig.ts';

/** The same bytes in each run. */
export const noise = createCipheriv('aes-128-ctr', Buffer.alloc(16), Buffer.alloc(16)).update(Buffer.alloc(1_000_000));

/** Silent connections and noise on every port. */
export async function ports(rig: Rig, node: MeasuredNode): Promise<void> {
  const connect = await startBroker(node);
  const first = await connect();
  const { host, port } = first.options;
  await first.endAsync();
  let reports = 0;
  const awaitReport = (send: (path: string) => unknown): Promise<void> => {
    const device = `/meter/s${(reports += 1)}`;
    return awaitTopic(node, `${device}/message/property`, () => send(`${device.slice(1)}/report`));
  };
  const join = (): Promise<void> => rig.visit(node);
  const [cluster, tcp, udp] = [
    new URL(`tcp://${node.find('address')}`),
    new URL(node.find('tcp')),
    new URL(node.find('udp')),
  ];
  const post = (path: string): unknown => fetch(new URL(path, node.find('http')), { method: 'POST', body: '{"a":1}' });
  const askConsole = async (): Promise<void> => {
    await askApi(node, 'clients');
    assert.match(await (await fetch(node.find('console'))).text(), /<html/, 'the console serves its page');
  };
  const streams = [
    ['cluster', cluster, join],
    ['console', new URL(node.find('console')), askConsole],
    ['MQTT', new URL(`tcp://${host}:${port}`), async () => (await connect()).endAsync()],
    ['HTTP devices', new URL(node.find('http')), () => awaitReport(post)],
    ['TCP devices', tcp, () => awaitReport((path) => sendAndClose(tcp, `${path} {"a":1}\n`))],
  ] as const;
  for (const [name, url, check] of streams) {
    await rig.measure(`${name}: 900 silent connections`, async () => {
      const sockets = await Promise.all(rig.list(900, () => open(url)));
      await check();
      for (const socket of sockets) socket.destroy();
    });
    await rig.measure(`${name}: 200 connections with 500 kB of noise`, async () => {
      await Promise.all(rig.list(200, (at) => sendAndClose(url, noise.subarray(at * 1000, at * 1000 + 500_000))));
      await check();
    });
  }
  for (const [name, url, check] of streams.filter(([, { protocol }]) => protocol === 'http:')) {
    await rig.measure(`${name}: 10 connections with 8,000 pipelined requests`, async () => {
      const requests = rig.list(8000, () => 'GET / HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n').join('');
      await Promise.all(rig.list(10, () => sendAndClose(url, requests)));
      await check();
    });
    await rig.measure(`${name}: a body of 100,000 chunks`, async () => {
      const head =
        'POST /api/login HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: application/json\r\nTransfer-Encoding: chunked';
      await sendAndClose(url, `${head}\r\n\r\n${rig.list(100_000, () => '1\r\n[\r\n').join('')}`);
      await check();
    });
  }
  const datagrams = [
    ['gossip', cluster, join],
    [
      'CoAP devices',
      new URL(node.find('coap')),
      () => awaitReport((path) => postByCoap(node, [path], Buffer.from('{"a":1}'))),
    ],
    ['UDP devices', udp, () => awaitReport((path) => sendDatagrams(udp, [Buffer.from(`${path} {"a":1}`)]))],
  ] as const;
  for (const [name, url, check] of datagrams) {
    await rig.measure(`${name}: 20,000 datagrams of noise`, async () => {
      await sendDatagrams(
        url,
        rig.list(20_000, (at) => noise.subarray(at * 40, at * 40 + 1 + (at % 1400))),
      );
      await rig.awaitQuiet();
      await check();
    });
  }
}

/** Frames and datagrams that cost much more than their bytes. */
export async function frames(rig: Rig, node: MeasuredNode): Promise<void> {
  const connect = await startBroker(node, 'start broker for WebSocket');
  const first = await connect();
  await first.endAsync();
  const report = (device: string, send: (path: string) => unknown): Promise<void> =>
    awaitTopic(node, `/meter/${device}/message/property`, () => send(`meter/${device}/report`));
  const byListener = (device: string): Promise<void> =>
    report(device, async (path) => {
      const socket = new WebSocket(node.find('ws'));
      await once(socket, 'open');
      socket.send(`${path} {"a":1}`);
      socket.close();
    });
  const sockets = [
    ['MQTT', `ws://${first.options.host}:${first.options.port}`, async () => (await connect()).endAsync()],
    ['WebSocket devices', node.find('ws'), byListener],
    ['console', `${node.find('console').replace('http', 'ws')}api/socket`, () => askApi(node, 'clients')],
  ] as const;
  const toFrame = (head: number): Buffer => Buffer.of(head, 0x80, 0, 0, 0, 0);
  const emptyMessage = Buffer.concat([toFrame(0x02), ...rig.list(1000, () => toFrame(0)), toFrame(0x80)]);
  const floods = [
    ['pings', Buffer.concat(rig.list(30_000, () => toFrame(0x89)))],
    ['fragments', Buffer.concat(rig.list(30, () => emptyMessage))],
  ] as const;
  for (const [name, url, check] of sockets) {
    for (const [kind, bytes] of floods) {
      await rig.measure(`${name}: 30 connections with 30,000 empty ${kind}`, async () => {
        await Promise.all(rig.list(30, () => sendFrames(url, bytes)));
        await rig.awaitQuiet();
        await check(kind);
      });
    }
  }
  await rig.measure('CoAP devices: 200 datagrams with 60,000 options', async () => {
    const options = Buffer.concat([Buffer.of(0x40, 2, 0, 1, 0xb0), Buffer.alloc(60_000)]);
    await sendDatagrams(
      new URL(node.find('coap')),
      rig.list(200, () => options),
    );
    await rig.awaitQuiet();
    await report('options', (path) => postByCoap(node, [path], Buffer.from('{"a":1}')));
  });
  await rig.measure('UDP devices: 200 datagrams with 6,000 objects', async () => {
    const url = new URL(node.find('udp'));
    const heavy = Buffer.from(`meter/heavy/report ${JSON.stringify({ a: rig.list(6000, () => ({ abc: 1 })) })}`);
    await sendDatagrams(
      url,
      rig.list(200, () => heavy),
    );
    await rig.awaitQuiet();
    await report('light', (path) => sendDatagrams(url, [Buffer.from(`${path} {"a":1}`)]));
  });
}

/** Writes below the WebSocket, because its library would take longer for each frame than the node. */
async function sendFrames(url: string, bytes: Uint8Array): Promise<void> {
  const headers = { connection: 'upgrade', upgrade: 'websocket', 'sec-websocket-version': '13' };
  const asked = get(url.replace('ws', 'http'), {
    headers: { ...headers, 'sec-websocket-key': noise.toString('base64', 0, 16), 'sec-websocket-protocol': 'mqtt' },
  });
  const [, socket] = (await once(asked, 'upgrade')) as [unknown, Socket];
  await new Promise((resolve, reject) => {
    socket.on('error', (error) => isDrop(error) || reject(error));
    socket.on('close', resolve).resume().end(bytes);
  });
}

function isDrop(error: unknown): boolean {
  return /^(ECONNRESET|EPIPE)$/.test(String(readField(error, 'code')));
}

/** The largest logins that the ports read, all at once and all wrong. */
export async function logins(rig: Rig, node: MeasuredNode): Promise<void> {
  const connect = await startBroker(node);
  await (await connect()).endAsync();
  await askApi(node, 'clients');
  const userProperties = { a: rig.list(9000, () => 'b') };
  await rig.measure('MQTT: 100 wrong logins with 9,000 properties', async () => {
    const refused = (at: number): Promise<void> =>
      assert.rejects(
        connect({ username: `nobody${at}`, properties: { userProperties } }),
        /refused|closed|ECONNRESET/i,
      );
    await Promise.all(rig.list(100, refused));
    await (await connect()).endAsync();
  });
  const lists = rig.list(5000, () => []);
  await rig.measure('console: 300 wrong logins of 15 kB', async () => {
    const headers = { 'content-type': 'application/json', origin: new URL(node.find('console')).origin };
    const refused = async (at: number): Promise<void> => {
      const body = JSON.stringify({ name: `nobody${at}`, password: at % 2 === 0 ? lists : lists.join('abc') || 'abc' });
      const response = await fetch(`${node.find('console')}api/login`, { method: 'POST', headers, body });
      assert.ok([400, 403, 429].includes(response.status), `${response.status} ${await response.text()}`);
    };
    await Promise.all(rig.list(300, refused));
    await askApi(node, 'clients');
  });
  await rig.measure('WebSocket: 300 wrong logins of 30 kB', async () => {
    const url = `${node.find('console').replace('http', 'ws')}api/socket`;
    const sockets = rig.list(300, () => new WebSocket(url));
    await Promise.all(sockets.map((socket) => once(socket, 'open')));
    const refused = async (socket: WebSocket, at: number): Promise<void> => {
      socket.send(
        JSON.stringify({ id: 0, type: 'hello', user: `nobody${at}`, password: 'wrong', more: [lists, lists] }),
      );
      const [answer] = await Promise.race([once(socket, 'message'), once(socket, 'close')]);
      if (typeof answer !== 'number') assert.match(String(answer), /"error"/);
      socket.terminate();
    };
    await Promise.all(sockets.map(refused));
    await askApi(node, 'clients');
  });
}

/** The node may drop a stranger at any time, also before the connection is reported as open. */
export async function open({ hostname, port }: URL): Promise<Socket> {
  const socket = createConnection(Number(port), hostname).resume();
  await new Promise((resolve, reject) => {
    socket.on('connect', resolve).on('close', resolve);
    socket.on('error', (error) => isDrop(error) || reject(error));
  });
  return socket;
}

export async function sendAndClose(url: URL, data: Uint8Array | string): Promise<void> {
  const socket = await open(url);
  if (!socket.closed) await new Promise((resolve) => socket.on('close', resolve).end(data));
}

async function sendDatagrams({ hostname, port }: URL, datagrams: readonly Uint8Array[]): Promise<void> {
  const socket = createSocket('udp4');
  for (const [at, datagram] of datagrams.entries()) {
    await new Promise((resolve) => socket.send(datagram, Number(port), hostname, resolve));
    if (at % 100 === 0) await nextTurn();
  }
  socket.close();
}
