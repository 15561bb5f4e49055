import assert from 'node:assert/strict';
import { execFile, spawnSync } from 'node:child_process';
import { connect as dialRaw } from 'node:net';
import { promisify } from 'node:util';
import mqtt, { type IClientOptions, type MqttClient } from 'mqtt';
import { generate } from 'mqtt-packet';
import { startFleet } from '../../examples/demo/devices.ts';
import { createLocalBus } from '../../src/cluster/bus/create-local-bus.ts';
import { TcpConnections } from '../../src/io/transport/tcp-connections.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { SeededRandom } from '../../src/base/random.ts';
import { DeviceGateway } from '../../src/features/devices/gateway/device-gateway.ts';
import { JsonProtocol } from '../../src/features/devices/gateway/json-protocol.ts';
import type { MqttOptions } from '../../src/features/broker/gateway/mqtt-options.ts';
import { GatewayPreset } from '../../src/features/broker/gateway/gateway-preset.ts';
import { SessionTable } from '../../src/features/devices/session/session-table.ts';
import { NodeClock } from '../../src/io/nodejs/node-clock.ts';
import { createPlainHost } from '../features/devices/plain-host.ts';

const run = promisify(execFile);
const hasMosquitto = spawnSync('mosquitto_pub', ['--help']).error === undefined;

describe('MQTT over TCP', function overTcp() {
  for (const protocolVersion of [4, 5] as const) {
    describe(`with MQTT.js at protocol level ${protocolVersion}`, () => {
      it('carries reports, commands, replies and the will', async () => {
        const open = await openGateway();
        const client = await open.connect({
          protocolVersion,
          clientId: 'b1',
          will: { topic: 'boiler/b1/event/gone', payload: Buffer.from('{}'), qos: 1, retain: false },
        });
        const [granted] = await client.subscribeAsync('boiler/b1/command/+', { qos: 1 });
        assert.equal(granted?.qos, 1);
        client.on('message', (_topic, payload) => {
          const command: unknown = JSON.parse(payload.toString());
          assert.ok(typeof command === 'object' && command !== null && 'id' in command);
          client.publish('boiler/b1/reply', JSON.stringify({ id: command.id, output: 'done' }), { qos: 1 });
        });
        await client.publishAsync('boiler/b1/report', '{"temperature":21.5}', { qos: 1 });
        await client.publishAsync('boiler/b1/report', '{"temperature":22}', { qos: 0 });
        const answer = await open.bus.request('/device/boiler/b1/command/fan', { on: true }, { timeoutMs: 5000 });
        assert.equal(answer.value, 'done');
        // A socket that breaks, not a client that leaves.
        client.stream.destroy();
        await open.until(() => open.seen.includes('/device/boiler/b1/offline'));
        assert.deepEqual(open.seen, [
          '/device/boiler/b1/online',
          '/device/boiler/b1/message/property/report',
          '/device/boiler/b1/message/property/report',
          '/device/boiler/b1/message/event/gone',
          '/device/boiler/b1/offline',
        ]);
        await open.close();
      });

      it("refuses a filter outside the client's own topics with an error code", async () => {
        const open = await openGateway();
        const client = await open.connect({ protocolVersion, clientId: 'b1' });
        await assert.rejects(client.subscribeAsync('#'), /Unspecified error|Not authorized/);
        await open.close();
      });

      it('lets a newer connection take over a client id', async () => {
        const open = await openGateway();
        const first = await open.connect({ protocolVersion, clientId: 'b1' });
        const closed = new Promise<void>((resolve) => first.once('close', () => resolve()));
        await open.connect({ protocolVersion, clientId: 'b1' });
        await closed;
        assert.equal(open.component.stats()['clients'], 1);
        await open.close();
      });
    });
  }

  it('accepts a payload of many chunks and refuses one over the limit', async () => {
    const open = await openGateway({ packetBytesMax: 300_000 });
    const client = await open.connect({ protocolVersion: 5, clientId: 'b1' });
    await client.publishAsync('boiler/b1/report', JSON.stringify({ text: 'x'.repeat(250_000) }), { qos: 1 });
    assert.equal(open.seen.length, 2);
    const old = await open.connect({ protocolVersion: 4, clientId: 'b2' });
    await old.publishAsync('boiler/b2/report', JSON.stringify({ text: 'x'.repeat(400_000) }), { qos: 1 });
    assert.equal(open.component.stats()['messagesRefused'], 1);
    await old.publishAsync('boiler/b2/report', '{}', { qos: 1 });
    assert.equal(open.seen.length, 4);
    await open.close();
  });

  for (const protocolVersion of [4, 5] as const) {
    it(`accepts QoS 2 and retained messages at protocol level ${protocolVersion}, once each`, async () => {
      const open = await openGateway();
      const client = await open.connect({ protocolVersion, clientId: 'b1' });
      // The gateway tells MQTT 5 clients that it retains nothing. This client obeys that, but other devices do not.
      const retained = { topic: 'boiler/b1/report', payload: '{}', qos: 2, retain: true, dup: false } as const;
      const messageId = 1 + ((client.getLastMessageId() + 1000) % 0xffff);
      client.stream.write(generate({ cmd: 'publish', messageId, ...retained }, { protocolVersion }));
      await client.publishAsync('boiler/b1/report', '{}', { qos: 2 });
      assert.equal(client.connected, true);
      assert.deepEqual(open.seen.length, 3);
      await open.close();
    });
  }

  it('survives floods of random bytes without affecting other clients', async () => {
    const open = await openGateway();
    const client = await open.connect({ protocolVersion: 5, clientId: 'b1' });
    const random = new SeededRandom(4);
    const noise = Array.from({ length: 200 }, async () => {
      const bytes = Buffer.from(Array.from({ length: 500 }, () => random.below(256)));
      await new Promise<void>((resolve) => {
        const socket = dialRaw(open.port, '127.0.0.1', () => socket.end(bytes));
        socket.on('error', () => undefined);
        socket.on('close', () => resolve());
        socket.resume();
      });
    });
    await Promise.all(noise);
    await client.publishAsync('boiler/b1/report', '{}', { qos: 1 });
    assert.equal(open.component.stats()['clients'], 1);
    await open.close();
  });

  it('serves the rooms of the demo, which react to fan commands', async () => {
    const open = await openGateway();
    const fleet = await startFleet({ urls: [open.url], count: 5, reportEveryMs: 100 });
    await open.until(() => open.gateway.counters.devices === 5 && fleet.reports >= 10);
    const answer = await open.bus.request('/device/room/r3/command/fan', { on: true }, { timeoutMs: 5000 });
    assert.deepEqual(answer.value, { on: true });
    await assert.rejects(
      open.bus.request('/device/room/r3/command/dance', {}, { timeoutMs: 5000 }),
      /knows the command fan/,
    );
    assert.equal(fleet.commands, 2);
    await fleet.stop();
    await open.until(() => open.gateway.counters.devices === 0);
    await open.close();
  });

  it('works with mosquitto_pub and mosquitto_sub', async function mosquitto() {
    if (!hasMosquitto) this.skip();
    const open = await openGateway();
    const where = ['-h', '127.0.0.1', '-p', String(open.port)];
    for (const version of ['311', '5']) {
      await run('mosquitto_pub', [
        ...where,
        '-V',
        version,
        '-q',
        '1',
        '-t',
        'boiler/b1/report',
        '-m',
        '{"temperature":21.5}',
      ]);
    }
    const sub = run('mosquitto_sub', [
      ...where,
      '-V',
      '5',
      '-q',
      '1',
      '-t',
      'boiler/b2/command/+',
      '-C',
      '1',
      '-W',
      '10',
    ]);
    await open.until(() => open.seen.includes('/device/boiler/b2/online'));
    // It prints the command and disconnects without a reply, so the request fails at once.
    await assert.rejects(open.bus.request('/device/boiler/b2/command/fan', 1, { timeoutMs: 5000 }), /disconnected/);
    assert.match((await sub).stdout, /"input":1/);
    await open.close();
  });
});

interface OpenGateway {
  readonly bus: ReturnType<typeof createLocalBus>;
  readonly component: GatewayPreset;
  readonly gateway: DeviceGateway;
  readonly port: number;
  readonly url: string;
  /** Topics of all devices so far. */
  readonly seen: string[];
  connect(options: IClientOptions): Promise<MqttClient>;
  until(condition: () => boolean): Promise<void>;
  close(): Promise<void>;
}

async function openGateway(options: Partial<MqttOptions> = {}): Promise<OpenGateway> {
  const clock = new NodeClock();
  const random = new SeededRandom(1);
  const shared = { clock, random, logger: silentLogger };
  const bus = createLocalBus({ clock, random, name: 'n1' });
  const connections = new TcpConnections({ clock });
  const component = new GatewayPreset(
    { ...shared, connections },
    { listen: { host: '127.0.0.1', port: 0 }, ...options },
  );
  const parts = {
    bus,
    component,
    protocol: new JsonProtocol(),
    sessions: new SessionTable(),
    host: createPlainHost(bus, clock, 'n1'),
  };
  const gateway = new DeviceGateway({ ...shared, ...parts });
  const seen: string[] = [];
  bus.subscribe('/device/**', ({ topic }) => void seen.push(topic));
  await gateway.start();
  const { port } = component.local;
  const url = `mqtt://127.0.0.1:${port}`;
  const clients: MqttClient[] = [];
  return {
    bus,
    component,
    gateway,
    port,
    url,
    seen,
    connect: async (clientOptions) => {
      const client = await mqtt.connectAsync(url, { reconnectPeriod: 0, ...clientOptions });
      client.on('error', () => undefined);
      clients.push(client);
      return client;
    },
    until: (condition) => waitFor(condition),
    close: async () => {
      await Promise.all(clients.map((client) => client.endAsync(true)));
      await gateway.stop();
      bus.stop();
    },
  };
}

/** Looks again until the condition holds; the test's own timeout ends it. */
async function waitFor(condition: () => boolean): Promise<void> {
  while (!condition()) {
    await new Promise<void>((resolve) => {
      setTimeout(resolve, 5);
    });
  }
}
