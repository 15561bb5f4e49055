/** One message of an account for very many of its clients. */
import assert from 'node:assert/strict';
import { on, once } from 'node:events';
import type { Socket } from 'node:net';
import { generate } from 'mqtt-packet';
import { logIn } from './ends.ts';
import { openSocket } from './heap.ts';
import { askApi, type MeasuredNode, type Rig, startBroker } from './rig.ts';

export async function fans(rig: Rig, node: MeasuredNode): Promise<void> {
  await sendToClients(rig, node);
  await sendToBrowsers(rig, node);
}

async function sendToClients(rig: Rig, node: MeasuredNode): Promise<void> {
  const sender = await (await startBroker(node))();
  const broker = new URL(`tcp://${sender.options.host}:${sender.options.port}`);
  const sockets: Socket[] = [];
  const subscribe = async (index: number): Promise<Socket> => {
    const socket = await logIn(broker, `c${index}`);
    socket.write(generate({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'all', qos: 1 }] }));
    await once(socket, 'data');
    return socket;
  };
  for (const [name, bytes, clients] of [
    ['1 MB for 500', 1_000_000, 500],
    ['50 kB for 5,000', 50_000, 5000],
    ['10 bytes for 15,000', 10, 15_000],
  ] as const) {
    while (sockets.length < rig.count(clients)) {
      sockets.push(...(await Promise.all(rig.list(100, (at) => subscribe(sockets.length + at)))));
    }
    for (const qos of [0, 1] as const) {
      await rig.awaitQuiet();
      await rig.measure(`${name} MQTT clients at QoS ${qos}`, () => {
        const payload = Buffer.alloc(bytes, 'a');
        const { length } = generate({
          cmd: 'publish',
          topic: 'all',
          payload,
          qos,
          messageId: 1,
          dup: false,
          retain: false,
        });
        const read = sockets.map((socket) => readBytes(socket, length));
        return Promise.all([sender.publishAsync('all', payload, { qos }), ...read]);
      });
    }
  }
  await sender.endAsync();
  for (const socket of sockets) socket.destroy();
}

function readBytes(socket: Socket, length: number): Promise<void> {
  return new Promise((resolve, reject) => {
    let left = length;
    const fail = (): void => reject(new Error('the broker has closed a subscriber'));
    socket.once('close', fail).on('data', function count(chunk: Buffer) {
      if ((left -= chunk.length) > 0) return;
      socket.off('close', fail).off('data', count);
      resolve();
    });
  });
}

async function sendToBrowsers(rig: Rig, node: MeasuredNode): Promise<void> {
  const ids = rig.list(1000, (at) => at + 1);
  const browsers = await Promise.all(rig.list(30, () => openSocket(node)));
  for (const socket of browsers) {
    for (const id of ids) socket.send(JSON.stringify({ id, type: 'subscribe', topic: '/all' }));
    await readMessages(on(socket, 'message'), 'result', ids.length);
  }
  for (const [name, bytes] of [
    ['10 bytes', 10],
    ['400 bytes', 400],
  ] as const) {
    await rig.awaitQuiet();
    await rig.measure(`${name} for 30,000 subscriptions of browsers`, () => {
      const read = browsers.map((socket) => readMessages(on(socket, 'message'), 'event', ids.length));
      return Promise.all([askApi(node, 'publish', { topic: '/all', value: 'a'.repeat(bytes) }), ...read]);
    });
  }
  for (const socket of browsers) socket.close();
}

async function readMessages(messages: AsyncIterable<readonly unknown[]>, type: string, count: number): Promise<void> {
  let left = count;
  for await (const [message] of messages) {
    if (String(message) === '{"type":"ping"}') continue;
    assert.ok(String(message).startsWith(`{"type":"${type}"`), String(message));
    if ((left -= 1) === 0) return;
  }
}
