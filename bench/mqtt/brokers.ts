/** The brokers that run in Node.js, each in a process of its own. */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type * as Scalebus from '../../src/index.ts';
import { writeDirectly } from '../../src/io/transport/write-directly.ts';
import type { Actor, Roles } from '../harness/agent.ts';
import { pause, until } from '../harness/clock.ts';
import { importPeer } from '../harness/load.ts';
import { packageEntry } from '../harness/paths.ts';

interface BrokerSetup {
  readonly port: number;
  readonly seeds: readonly string[];
  /** The file of another release. */
  readonly entry?: string;
}

function cost(): { cpuUs: number } {
  const { user, system } = process.cpuUsage();
  return { cpuUs: user + system };
}

/** Memory in use: resident memory, without the part of the heap that is free. */
function memory(): number {
  globalThis.gc?.();
  globalThis.gc?.();
  const { rss, heapUsed } = process.memoryUsage();
  return rss - process.getBuiltinModule('node:v8').getHeapStatistics().total_physical_size + heapUsed;
}

async function serve(port: number, accept: (socket: Socket) => void): Promise<Actor> {
  const server = createServer({ noDelay: true }, accept).listen({ port, host: '127.0.0.1', backlog: 4096 });
  await once(server, 'listening');
  return { verbs: { cost, memory }, stop: () => void server.close() };
}

/** Writes directly to the descriptor, as the broker of scalebus does. */
function pass(target: Socket, bytes: Buffer): void {
  const taken = writeDirectly(target, bytes);
  if (taken < bytes.length) target.write(bytes.subarray(taken));
}

/** `scalebus` runs as `scalebus node --mqtt` does. `bare` is the limit: it passes bytes on and reads no message. */
export const roles: Roles = {
  scalebus: async ({ port, seeds, entry = packageEntry }: BrokerSetup): Promise<Actor> => {
    const { createNode, createMqttBroker } = (await import(pathToFileURL(entry).href)) as typeof Scalebus;
    const node = createNode({ port: 0, seeds });
    await node.start();
    await until('the other nodes', () => node.members().length > seeds.length);
    await createMqttBroker(node, { listen: `127.0.0.1:${port}`, devices: true }).start();
    /** The longest answer of the first node, in milliseconds. */
    const probe = async (durationMs: number): Promise<number> => {
      const peer = node.members().find(({ address }) => address === seeds[0])?.name ?? '';
      let longestMs = 0;
      for (const end = performance.now() + durationMs; performance.now() < end; await pause(10)) {
        const start = performance.now();
        await node.rpc.invoke('scalebus.node', 'host', undefined, { node: peer });
        longestMs = Math.max(longestMs, performance.now() - start);
      }
      return longestMs;
    };
    return { info: node.address, verbs: { cost, memory, probe }, stop: () => undefined };
  },

  /** Each device has its own secret, which lies encrypted in the data folder. */
  secrets: async ({ port }: BrokerSetup): Promise<Actor> => {
    const { createNode, createMqttBroker } = (await import(pathToFileURL(packageEntry).href)) as typeof Scalebus;
    const data = mkdtempSync(join(tmpdir(), 'bench-secrets-'));
    const node = createNode({ port: 0, seeds: [], data, dataKey: randomBytes(32).toString('base64') });
    await node.start();
    await createMqttBroker(node, { listen: `127.0.0.1:${port}`, devices: true, logins: [{ kind: 'devices' }] }).start();
    let lastId = 0;
    const register = async (count: number): Promise<void> => {
      const ids = Array.from({ length: count }, () => (lastId += 1));
      await Promise.all(ids.map((id) => node.devices.put(`meter/${id}`, { secrets: { password: `secret ${id}` } })));
    };
    return { verbs: { register }, stop: () => node.stop().finally(() => rmSync(data, { recursive: true })) };
  },

  aedes: async ({ port }: BrokerSetup): Promise<Actor> => {
    const { Aedes } = await importPeer<{ Aedes: { createBroker(): Promise<{ handle(socket: Socket): void }> } }>(
      'aedes',
    );
    const broker = await Aedes.createBroker();
    return serve(port, (socket) => broker.handle(socket));
  },

  bare: ({ port }: BrokerSetup): Promise<Actor> => {
    const readers = new Map<string, Socket[]>();
    return serve(port, (socket) => {
      let targets: Socket[] | undefined;
      socket.on('error', () => socket.destroy());
      socket.on('data', (bytes: Buffer) => {
        if (bytes[0] === 0x30) targets ??= readers.get(bytes.toString('latin1', 4, 4 + bytes.readUInt16BE(2)));
        if (targets !== undefined) for (const target of targets) pass(target, bytes);
        else if (bytes[0] === 0x10) socket.write(Uint8Array.of(0x20, 2, 0, 0));
        else {
          const topic = bytes.toString('latin1', 6, bytes.length - 1);
          readers.set(topic, [...(readers.get(topic) ?? []), socket]);
          socket.write(Uint8Array.of(0x90, 3, 0, 1, 0));
        }
      });
    });
  },
};
