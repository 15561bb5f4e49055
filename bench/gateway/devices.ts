/** The devices of the bench `gateway`. They send until they are told to hold. */
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import { generate as generateCoap } from 'coap-packet';
import { generate as generateMqtt } from 'mqtt-packet';
import { WebSocket } from 'ws';
import type { Roles } from '../harness/agent.ts';
import { useOneCore } from './one-core.ts';
import { answerFrames, binaryReport, deviceCount, json, type Transport } from './wire.ts';

/** Where the two sides meet. `batch` is the number of reports in one TCP write. */
export interface Meeting {
  readonly transport: Transport;
  readonly port: number;
  readonly batch: number;
}

const host = '127.0.0.1';
const served: Socket[] = [];
/** The devices that wait while the other contender is measured. */
let held: (() => void)[] | undefined;

const verbs = {
  useOneCore,
  hold: (): void => {
    held = [];
    for (const socket of served) socket.pause();
  },
  go: (): void => {
    for (const send of held ?? []) send();
    held = undefined;
    for (const socket of served) socket.resume();
  },
};

function unlessHeld(send: () => void): () => void {
  return () => (held === undefined ? send() : void held.push(send));
}

/** With Modbus and MQTT this side listens. */
export const roles: Roles = {
  devices: async (meeting: Meeting) => {
    const { transport, port } = meeting;
    if (transport === 'modbus' || transport === 'mqtt') {
      const server = createServer(transport === 'mqtt' ? serveMqtt : serveModbus);
      await once(server.on('connection', (socket) => void served.push(socket)).listen(port, host), 'listening');
    } else for (let device = 0; device < deviceCount; device += 1) startDevice(meeting, device);
    return { verbs, stop: () => undefined };
  },
};

function startDevice({ transport, port, batch }: Meeting, device: number): void {
  const reports = Buffer.concat(Array.from({ length: batch }, (_, index) => binaryReport(device, index === batch - 1)));
  if (transport === 'ws') {
    const socket = new WebSocket(`ws://${host}:${port}`);
    const send = unlessHeld(() => socket.send(reports));
    socket
      .on('open', send)
      .on('message', send)
      .on('error', () => socket.terminate());
  } else if (transport === 'udp' || transport === 'coap') {
    const socket = createSocket('udp4');
    const next = transport === 'udp' ? () => reports : coapRequests(device);
    const send = unlessHeld(() => socket.send(next(), port, host));
    socket.on('message', send).bind(0, host, send);
  } else {
    const request = `POST /room/${device}/report HTTP/1.1\r\nHost: bench\r\nContent-Length: ${json.length}\r\n\r\n${json}`;
    const socket = connect({ port, host, noDelay: true });
    const send = unlessHeld(() => void socket.write(transport === 'http' ? request : reports));
    socket
      .on('connect', send)
      .on('data', send)
      .on('error', () => socket.destroy());
  }
}

function coapRequests(device: number): () => Buffer {
  const options = ['room', String(device), 'report'].map((level) => ({ name: 'Uri-Path', value: Buffer.from(level) }));
  const request = generateCoap({
    code: 'POST',
    confirmable: true,
    token: Buffer.alloc(2),
    options,
    payload: Buffer.from(json),
  });
  let count = 0;
  return () => {
    count += 1;
    // The message id and the token.
    request.writeUInt32LE(count, 2);
    return request;
  };
}

function serveModbus(socket: Socket): void {
  answerFrames(socket, 5, (request) => Buffer.of(...request.subarray(0, 5), 5, request.readUInt8(6), 3, 2, 0, 215));
}

function serveMqtt(socket: Socket): void {
  const reports = Array.from({ length: deviceCount }, (_, device) =>
    generateMqtt({
      cmd: 'publish',
      topic: `room/${device}/report`,
      payload: json,
      qos: 1,
      messageId: device + 1,
      dup: false,
      retain: false,
    }),
  );
  answerFrames(socket, 1, (packet) => {
    if (packet[0] === 0x40) return reports[packet.readUInt16BE(2) - 1];
    if (packet[0] === 0x82) return Buffer.concat([Buffer.of(0x90, 5, ...packet.subarray(2, 4), 1, 1, 1), ...reports]);
    return packet[0] === 0x10 ? Buffer.of(0x20, 2, 0, 0) : Buffer.of(0xd0, 0);
  });
}
