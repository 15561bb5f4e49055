/** The clients for all brokers: MQTT 3.1.1 on bare sockets, so that they need less time than the broker. They check every message. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { generate } from 'mqtt-packet';
import type { Actor, Roles } from '../harness/agent.ts';
import { pause } from '../harness/clock.ts';

/** Publishers that each have a topic with subscribers. */
export interface Traffic {
  readonly topics: number;
  readonly subscribers: number;
  readonly qos: 0 | 1;
  /** Messages that a publisher writes at once. It writes again when all subscribers have them. */
  readonly burst: number;
  /** Publisher and subscribers use the same port. */
  readonly isLocal?: boolean;
  /** The subscribers have persistent sessions. */
  readonly isStored?: boolean;
}

const payload = Buffer.alloc(100, 'x');
const sockets: Socket[] = [];
let lastId = 0;
let hasLogins = false;

async function open(port: number, clean = true): Promise<Socket> {
  const socket = connect({ port, host: '127.0.0.1', noDelay: true });
  sockets.push(socket);
  lastId += 1;
  const login = hasLogins ? { username: `meter/${lastId}`, password: Buffer.from(`secret ${lastId}`) } : {};
  socket.write(
    generate({ cmd: 'connect', clientId: `client-${process.pid}-${lastId}`, keepalive: 600, clean, ...login }),
  );
  assert.deepEqual(await once(socket, 'data'), [Buffer.of(0x20, 2, 0, 0)]);
  return socket;
}

function toPacket(topic: string, qos: 0 | 1): Buffer {
  return generate({ cmd: 'publish', topic, payload, qos, messageId: 1, dup: false, retain: false });
}

/** Checks length, kind and order of the messages, and acknowledges them. */
async function subscribe(
  port: number,
  topic: string,
  { qos, isStored }: Traffic,
  onMessages: (count: number) => void,
): Promise<void> {
  const socket = await open(port, isStored !== true);
  socket.write(generate({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic, qos }] }));
  assert.deepEqual(await once(socket, 'data'), [Buffer.of(0x90, 3, 0, 1, qos)]);
  const model = toPacket(topic, qos);
  let rest: Buffer = Buffer.alloc(0);
  let next = 0;
  socket.on('data', (chunk: Buffer) => {
    const bytes = rest.length === 0 ? chunk : Buffer.concat([rest, chunk]);
    const count = Math.floor(bytes.length / model.length);
    const acks = Buffer.allocUnsafe(4 * count * qos);
    for (let index = 0; index < count; index += 1, next += 1) {
      const at = (index + 1) * model.length - payload.length;
      assert.ok(bytes.readUInt16BE(index * model.length) === model.readUInt16BE(0) && bytes.readUInt32BE(at) === next);
      if (qos === 1) acks.writeUInt32BE(0x4002_0000 + bytes.readUInt16BE(at - 2), 4 * index);
    }
    rest = bytes.subarray(count * model.length);
    if (acks.length > 0) socket.write(acks);
    onMessages(count);
  });
}

/** Connects the clients of one topic. The result sends until a time, and resolves with the number of deliveries. */
async function openTopic(from: number, to: number, traffic: Traffic): Promise<(end: number) => Promise<number>> {
  const { subscribers, qos, burst } = traffic;
  lastId += 1;
  const topic = `${process.pid}/${lastId}/value`;
  let missing = 0;
  let onComplete: (() => void) | undefined;
  const onMessages = (count: number): void => {
    missing -= count;
    if (missing === 0) onComplete?.();
  };
  // In steps, because mosquitto lets only 100 connections wait.
  for (let left = subscribers; left > 0; left -= 50) {
    await Promise.all(Array.from({ length: Math.min(50, left) }, () => subscribe(to, topic, traffic, onMessages)));
  }
  const publisher = (await open(from)).on('data', (acks: Buffer) => onMessages(acks.length / 4));
  const model = toPacket(topic, qos);
  let sent = 0;
  return async (end) => {
    const before = sent;
    while (performance.now() < end) {
      const bytes = Buffer.allocUnsafe(burst * model.length).fill(model);
      for (let at = model.length - payload.length; at < bytes.length; at += model.length, sent += 1) {
        if (qos === 1) bytes.writeUInt16BE((sent % 65_535) + 1, at - 2);
        bytes.writeUInt32BE(sent, at);
      }
      missing = burst * (subscribers + qos);
      publisher.write(bytes);
      await new Promise<void>((resolve) => {
        onComplete = resolve;
      });
    }
    return (sent - before) * subscribers;
  };
}

function closeAll(): void {
  for (const socket of sockets.splice(0)) socket.resetAndDestroy();
}

/** With several ports, the subscribers of a topic are on another node than its publisher. */
export const roles: Roles = {
  clients: async (ports: readonly number[]): Promise<Actor> => {
    const portAt = (index: number): number => ports[index % ports.length] ?? 0;
    /** The topics of each traffic. */
    let groups: ((end: number) => Promise<number>)[][] = [];
    const connectAll = async (count: number): Promise<number> => {
      const start = performance.now();
      await Promise.all(Array.from({ length: count }, () => open(portAt(0))));
      return performance.now() - start;
    };
    const verbs = {
      prepare: async (traffics: readonly Traffic[]) => {
        closeAll();
        groups = [];
        for (const traffic of traffics) {
          const topics = Array.from({ length: traffic.topics }, (_, at) =>
            openTopic(portAt(at), portAt(traffic.isLocal === true ? at : at + 1), traffic),
          );
          groups.push(await Promise.all(topics));
        }
      },
      send: async ({ at, durationMs }: { at: number; durationMs: number }) => {
        const topics = groups[at] ?? [];
        const end = performance.now() + durationMs;
        return (await Promise.all(topics.map((send) => send(end)))).reduce((sum, count) => sum + count);
      },
      connect: connectAll,
      logIn: () => void (hasLogins = true),
      reconnect: async () => {
        const count = sockets.length;
        closeAll();
        await pause(0);
        lastId = 0;
        return connectAll(count);
      },
      flood: () => {
        const bytes = Buffer.concat(Array.from({ length: 200 }, () => toPacket('bench/flood/value', 0)));
        const write = (socket: Socket): void => {
          if (!socket.destroyed) socket.write(bytes, () => setTimeout(write, 50, socket));
        };
        for (const socket of sockets) write(socket);
      },
    };
    return { verbs, stop: closeAll };
  },
};
