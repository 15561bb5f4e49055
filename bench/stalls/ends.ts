/** Thousands of connections that end at the same moment. After each case, a real client must still be served. `--port=NAME` chooses a port. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { get } from 'node:http';
import type { Socket } from 'node:net';
import { setTimeout as pause } from 'node:timers/promises';
import { generate } from 'mqtt-packet';
import { readField } from '../../src/base/errors.ts';
import { askApi, awaitTopic, key, type MeasuredNode, type Rig, startBroker } from './rig.ts';
import { open, sendAndClose } from './strangers.ts';

interface Port {
  readonly name: string;
  readonly open: (index: number) => Promise<Socket>;
  readonly check: () => Promise<unknown>;
  /** The port may close the connections beyond this number while they are opened. */
  readonly keptMax?: number;
}

const keptAlive = 'console with a login';
const request = 'GET / HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n';
const ways = {
  'are reset': (socket: Socket) => socket.resetAndDestroy(),
  'are closed': (socket: Socket) => socket.destroy(),
  'send a request and are closed': (socket: Socket) => socket.end(request, () => socket.destroy()),
};

export async function ends(rig: Rig, node: MeasuredNode): Promise<void> {
  const chosen = process.argv.find((word) => word.startsWith('--port='))?.slice('--port='.length);
  for (const port of await listPorts(node)) {
    if (!port.name.startsWith(chosen ?? '')) continue;
    for (const [way, end] of Object.entries(ways)) {
      const opened = await openMany(rig, node, port);
      await rig.awaitQuiet();
      const sockets = opened.filter(({ closed }) => !closed);
      const keptMin = Math.min(opened.length, port.keptMax ?? Infinity);
      assert.ok(sockets.length >= keptMin, `${port.name} has closed a connection too early`);
      await rig.measure(
        `${port.name}: ${(port.keptMax ?? 5000).toLocaleString('en')} connections ${way} at once`,
        async () => {
          await node.freezeDuring(() => Promise.all(sockets.map((socket) => once(end(socket), 'close'))));
          await port.check();
        },
      );
    }
  }
  if (keptAlive.startsWith(chosen ?? '')) await askAtOnce(rig, node);
}

/** The console keeps more than 1,000 connections only after their logins. */
async function askAtOnce(rig: Rig, node: MeasuredNode): Promise<void> {
  const api = new URL(node.find('console'));
  const login = `GET /api/streams HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Basic ${btoa(`admin:${key}`)}\r\n\r\n`;
  const probe = 'GET /livez HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n';
  const groups: { readonly sockets: readonly Socket[]; usedAtMs: number }[] = [];
  // The console closes a connection that is idle for five seconds.
  const keepAlive = async (idleMsMax: number): Promise<void> => {
    for (const group of groups.toSorted((left, right) => left.usedAtMs - right.usedAtMs)) {
      if (performance.now() - group.usedAtMs < idleMsMax) return;
      group.usedAtMs = performance.now();
      await Promise.all(group.sockets.map((socket) => ask(socket, probe)));
    }
  };
  await askApi(node, 'streams');
  while (groups.length < rig.count(100)) {
    const sockets = await Promise.all(Array.from({ length: 50 }, () => open(api)));
    await Promise.all(sockets.map((socket) => ask(socket, login)));
    groups.push({ sockets, usedAtMs: performance.now() });
    await keepAlive(3000);
  }
  await keepAlive(0);
  const sockets = groups.flatMap((group) => group.sockets);
  await rig.measure(`${keptAlive}: 5,000 connections send a request at once`, async () => {
    let answers: readonly Promise<void>[] = [];
    await node.freezeDuring(async () => void (answers = sockets.map((socket) => ask(socket, request))));
    await Promise.all(answers);
    await askApi(node, 'clients');
  });
  for (const socket of sockets) socket.destroy();
}

async function ask(socket: Socket, text: string): Promise<void> {
  assert.ok(socket.writable, 'the console has closed a connection too early');
  socket.write(text);
  assert.match(String((await once(socket, 'data'))[0]), /^HTTP\/1.1 200 /);
}

async function openMany(rig: Rig, node: MeasuredNode, port: Port): Promise<readonly Socket[]> {
  const countOpen = async (): Promise<number> => Number(readField(await node.ask('sockets'), 'sockets'));
  const fewMax = 25;
  while ((await countOpen()) > fewMax) await pause(10);
  const sockets: Socket[] = [];
  const awaitAccepted = async (): Promise<void> => {
    while ((await countOpen()) < sockets.filter(({ closed }) => !closed).length) await pause(1);
  };
  // The queue of a port has capacity for 511.
  for (const first of rig.list(100, (round) => round * 50)) {
    sockets.push(...(await Promise.all(Array.from({ length: 50 }, (_, at) => port.open(first + at)))));
    if (first % 250 === 0) await awaitAccepted();
  }
  await awaitAccepted();
  return sockets;
}

async function listPorts(node: MeasuredNode): Promise<readonly Port[]> {
  const connect = await startBroker(node);
  const first = await connect();
  await first.endAsync();
  const broker = new URL(`tcp://${first.options.host}:${first.options.port}`);
  const [api, http] = [new URL(node.find('console')), new URL(node.find('http'))];
  const [tcp, ws] = [new URL(node.find('tcp')), new URL(node.find('ws'))];
  let reports = 0;
  const report = async (send: (path: string) => Promise<unknown>): Promise<void> => {
    const device = `meter/e${(reports += 1)}`;
    await send(`${device}/report`);
    await awaitTopic(node, `/${device}/message/property`);
  };
  const visit = async (): Promise<void> => (await connect()).endAsync();
  const askConsole = (): Promise<unknown> => askApi(node, 'clients');
  const post = (path: string): Promise<unknown> => fetch(new URL(path, http), { method: 'POST', body: '{"a":1}' });
  const write = (path: string): Promise<void> => sendAndClose(tcp, `${path} {"a":1}\n`);
  return [
    { name: 'console', open: () => open(api), check: askConsole, keptMax: 1000 },
    { name: 'MQTT', open: () => open(broker), check: visit },
    { name: 'HTTP devices', open: () => open(http), check: () => report(post) },
    { name: 'TCP devices', open: () => open(tcp), check: () => report(write) },
    { name: 'WebSocket devices', open: () => upgrade(ws), check: async () => (await upgrade(ws)).destroy() },
    { name: 'MQTT with a login', open: (index) => logIn(broker, `c${index}`), check: visit },
    { name: 'browsers with a login', open: () => greet(new URL('api/socket', api)), check: askConsole },
  ];
}

export async function logIn(broker: URL, clientId: string): Promise<Socket> {
  const socket = await open(broker);
  socket.write(generate({ cmd: 'connect', clientId, keepalive: 0, username: 'fleet', password: Buffer.from(key) }));
  const [connack] = await once(socket, 'data');
  assert.equal(connack[3], 0);
  return socket;
}

async function upgrade({ hostname, port, pathname: path }: URL, more?: object): Promise<Socket> {
  const own = { connection: 'upgrade', upgrade: 'websocket', 'sec-websocket-version': '13' };
  const headers = { ...own, 'sec-websocket-key': btoa('sixteen letters.'), ...more };
  const [, socket] = await once(get({ hostname, port, path, headers }), 'upgrade');
  return socket.resume();
}

async function greet(url: URL): Promise<Socket> {
  const socket = await upgrade(url, { authorization: `Basic ${btoa(`admin:${key}`)}` });
  const hello = Buffer.from('{"id":0,"type":"hello"}');
  socket.write(Buffer.concat([Buffer.of(0x81, 0x80 + hello.length, 0, 0, 0, 0), hello]));
  assert.match(String((await once(socket, 'data'))[0]), /"result"/);
  return socket;
}
