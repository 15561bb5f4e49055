/** The measured side of the bench `gateway`: a node with a listener and a subscriber, or a bare socket that reads the same value. */
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { createServer as createHttpServer } from 'node:http';
import { connect, createServer } from 'node:net';
import { pathToFileURL } from 'node:url';
import { generate, parse } from 'coap-packet';
import type * as Scalebus from 'scalebus';
import { WebSocketServer } from 'ws';
import type { Actor, Roles } from '../harness/agent.ts';
import { packageEntry } from '../harness/paths.ts';
import type { Meeting } from './devices.ts';
import { useOneCore } from './one-core.ts';
import { acknowledgement, answerFrames, deviceCount, type Transport } from './wire.ts';

/** Totals since the start of the process. */
export interface Tally {
  readonly right: number;
  readonly wrong: number;
  readonly cpuUs: number;
}

interface Report {
  readonly temperature: number;
}

const host = '127.0.0.1';
const totals = { right: 0, wrong: 0 };
const verbs = {
  useOneCore,
  tally: (): Tally => {
    const { user, system } = process.cpuUsage();
    return { ...totals, cpuUs: user + system };
  },
};

function count({ temperature }: Report): void {
  if (temperature === 21.5) totals.right += 1;
  else totals.wrong += 1;
}

/** Both take a `Meeting`. */
export const roles: Roles = {
  scalebus: async (meeting: Meeting): Promise<Actor> => {
    const scalebus = (await import(pathToFileURL(packageEntry).href)) as typeof Scalebus;
    const node = scalebus.createNode({ port: 0, seeds: [], logger: false });
    await node.start();
    node.bus.subscribe('/device/*/*/message/property/report', ({ value }) =>
      count((value as { properties: Report }).properties),
    );
    await scalebus.startListener(node, optionsOf(meeting, scalebus));
    return { verbs, stop: async () => node.stop() };
  },
  bare: async ({ transport, port }: Meeting): Promise<Actor> => {
    await once(bare[transport](port), transport === 'modbus' || transport === 'mqtt' ? 'connect' : 'listening');
    return { verbs, stop: () => undefined };
  },
};

function optionsOf(
  { transport, port }: Meeting,
  { defineDeviceProtocol }: typeof Scalebus,
): Scalebus.DeviceListenerOptions {
  const url = `${transport}://${host}:${port}`;
  if (transport === 'mqtt') return { connect: url, connectTimeoutMs: 600_000 };
  if (transport === 'http' || transport === 'coap') return { listen: url };
  if (transport === 'modbus') {
    const units = Object.fromEntries(Array.from({ length: deviceCount }, (_, unit) => [unit, `room/${unit}`]));
    return {
      connect: url,
      units,
      everyMs: 1,
      answerMs: 600_000,
      registers: { temperature: { holding: 0, scale: 0.1 } },
    };
  }
  const protocol = defineDeviceProtocol({
    frame: { length: { bytes: 1 } },
    decode: (frame, { view }) => {
      const [device, properties] = [view.getUint8(1), { temperature: view.getInt16(3) / 10 }];
      return frame[2] === 1 ? { device, properties, send: acknowledgement } : { device, properties };
    },
  });
  return { listen: url, protocol };
}

function readBinary(frame: Buffer): Uint8Array {
  count({ temperature: frame.readInt16BE(3) / 10 });
  return acknowledgement;
}

function readJson(bytes: Buffer): void {
  count(JSON.parse(bytes.toString()) as Report);
}

function answerDatagrams(port: number, answer: (bytes: Buffer) => Uint8Array): NodeJS.EventEmitter {
  const socket = createSocket('udp4');
  return socket.on('message', (bytes, from) => socket.send(answer(bytes), from.port, from.address)).bind(port, host);
}

const bare: Readonly<Record<Transport, (port: number) => NodeJS.EventEmitter>> = {
  tcp: (port) =>
    createServer((socket) =>
      answerFrames(socket, 0, (frame) => {
        const answer = readBinary(frame);
        return frame[2] === 1 ? answer : undefined;
      }),
    ).listen(port, host),
  udp: (port) => answerDatagrams(port, readBinary),
  ws: (port) =>
    new WebSocketServer({ port, host }).on('connection', (socket) => {
      socket.on('message', (frame: Buffer) => socket.send(readBinary(frame)));
    }),
  http: (port) =>
    createHttpServer((request, response) => {
      request.on('data', readJson).on('end', () => void response.writeHead(204).end());
    }).listen(port, host),
  coap: (port) =>
    answerDatagrams(port, (bytes) => {
      const { payload, token, messageId } = parse(bytes);
      readJson(payload);
      return generate({ code: '2.04', ack: true, token, messageId });
    }),
  modbus: (port) => {
    const socket = connect(port, host);
    const request = Buffer.of(0, 1, 0, 0, 0, 6, 1, 3, 0, 0, 0, 1);
    answerFrames(socket, 5, (frame) => {
      count({ temperature: frame.readInt16BE(9) / 10 });
      return request;
    });
    socket.write(request);
    return socket;
  },
  mqtt: (port) => {
    const socket = connect(port, host);
    answerFrames(socket, 1, (packet) => {
      if (packet[0] !== 0x32) return undefined;
      const idAt = 4 + packet.readUInt16BE(2);
      readJson(packet.subarray(idAt + 2));
      return Buffer.of(0x40, 2, 0, packet.readUInt8(idAt + 1));
    });
    socket.write(Buffer.of(0x82, 2, 0, 1));
    return socket;
  },
};
