import assert from 'node:assert/strict';
import type { IConnectPacket, IPublishPacket, QoS } from 'mqtt-packet';
import type { BrokerAuthenticate, BrokerAuthMethod } from '../../../src/features/broker/access.ts';
import { Broker } from '../../../src/features/broker/broker.ts';
import { type BrokerLimits, brokerLimits } from '../../../src/features/broker/options.ts';
import type { BrokerDevices } from '../../../src/features/broker/devices/device-view.ts';
import type { EventBus } from '../../../src/cluster/bus/event-bus.ts';
import { type LogFields, silentLogger } from '../../../src/base/logger.ts';
import { MqttServer } from '../../../src/features/broker/gateway/mqtt-server.ts';
import { createLocalBus } from '../../../src/cluster/bus/create-local-bus.ts';
import { NodeHealth } from '../../../src/host/node-health.ts';
import { Simulator } from '../../../src/testing/simulator.ts';
import { SinglePlacement } from '../../testing/single-placement.ts';
import { MemoryNetwork } from '../../../src/io/transport/memory-network.ts';
import { connectPacket, RawClient } from './gateway/mqtt-fixture.ts';
import { ClientGate, type ClientGateDeps } from '../../../src/features/broker/access/client-gate.ts';
import { createBrokerCounters } from '../../../src/features/broker/broker-counters.ts';
import { read } from '../../../src/config/read.ts';
import { withoutUndefined } from '../../../src/base/option-checks.ts';
import type { HeapReading } from '../../../src/cluster/access/heap-guard.ts';
import { Usage, type UsageDeps } from '../../../src/cluster/access/usage.ts';
import { UserQuotas } from '../../../src/features/broker/user-quotas.ts';

/** What a test can choose. */
export interface BrokerFixtureOptions extends BrokerLimits {
  readonly authenticate?: BrokerAuthenticate;
  readonly authMethods?: Readonly<Record<string, BrokerAuthMethod>>;
  readonly gate?: Partial<ClientGateDeps>;
  readonly devices?: BrokerDevices;
  readonly packetBytesMax?: number;
  readonly copies?: 2 | 3;
  readonly hasDisk?: boolean;
  readonly readHeap?: () => HeapReading;
  /** Only with `readHeap`. */
  readonly watchHeap?: UsageDeps['watchHeap'];
  /** Only with `readHeap`. */
  readonly onLoss?: (why: string) => void;
}

/** A broker on a simulated network and clock, with the bus of one node. */
export class BrokerFixture {
  readonly simulator: Simulator = new Simulator({ seed: 1 });
  readonly bus: EventBus = createLocalBus({ clock: this.simulator, random: this.simulator.random });
  readonly broker: Broker;
  readonly gate: ClientGate;
  readonly warnings: LogFields[] = [];
  readonly #network = new MemoryNetwork({ clock: this.simulator, lingerMs: 300 });
  readonly #server: MqttServer;

  constructor({
    authenticate,
    authMethods,
    gate,
    devices,
    packetBytesMax = 100_000,
    readHeap,
    watchHeap,
    onLoss,
    copies,
    hasDisk = false,
    ...limits
  }: BrokerFixtureOptions = {}) {
    const { simulator, bus } = this;
    const logger = {
      ...silentLogger,
      warn: (text: string, fields?: LogFields) => void this.warnings.push({ text, ...fields }),
    };
    const shared = { clock: simulator, random: simulator.random, logger };
    const counters = createBrokerCounters();
    this.gate = new ClientGate({
      ...shared,
      ...withoutUndefined(limits),
      counters,
      authMethods,
      logins: authenticate === undefined ? [] : [authenticate],
      ...gate,
    });
    this.broker = new Broker({
      ...shared,
      bus,
      placement: new SinglePlacement('a', simulator),
      links: {
        self: { name: 'a', epoch: 1 },
        findLink: () => undefined,
        links: () => [],
        listen: () => () => undefined,
        serve: () => () => undefined,
      },
      limits: read(brokerLimits, { sysPeriodMs: 0, slots: 4, ...limits }),
      packetBytesMax,
      counters,
      health: new NodeHealth(simulator),
      otherNodes: { hasMissingSeeds: () => false, watchLost: () => () => undefined },
      gate: this.gate,
      ...(readHeap && {
        users: new UserQuotas(new Usage({ clock: simulator, readHeap, watchHeap, onLoss }), {
          verifiesUsers: true,
          defaultQuotas: read(brokerLimits, limits).quotas,
        }),
      }),
      devices,
      copies,
      hasDisk,
      isAlone: () => true,
    });
    const { connections } = this.#network.host('127.0.0.1');
    const listen = { host: '127.0.0.1', port: 1883 };
    this.#server = new MqttServer({ ...shared, connections }, { listen, packetBytesMax, insecure: true });
  }

  async start(): Promise<this> {
    await this.simulator.settle(this.broker.whenReady(), 1000);
    await this.simulator.settle(this.#server.servePackets(this.broker), 1000);
    return this;
  }

  /** Opens a connection that has said nothing yet. */
  async dial(version: 4 | 5 = 5): Promise<RawClient> {
    const { connections } = this.#network.host('10.0.0.9');
    const dial = connections.dial({ host: '127.0.0.1', port: 1883 }, { timeoutMs: 1000 });
    return new RawClient(this.simulator, await this.simulator.settle(dial, 2000), version);
  }

  /** Opens a connection and is let in. The CONNACK is taken. */
  async connect(clientId: string, packet: Partial<IConnectPacket> = {}): Promise<RawClient> {
    const client = await this.greet(clientId, packet);
    client.packets.splice(0, 1);
    return client;
  }

  /** The same, and the CONNACK is the first packet of the client. */
  async greet(clientId: string, packet: Partial<IConnectPacket> = {}): Promise<RawClient> {
    const version = packet.protocolVersion === 4 ? 4 : 5;
    const client = await this.dial(version);
    client.send(connectPacket({ protocolVersion: version, clientId, ...packet }));
    await client.turn();
    return client;
  }
}

/** A client with one subscription. */
export async function subscribed(
  fixture: BrokerFixture,
  clientId: string,
  subscription: { readonly topic: string; readonly qos: QoS },
  packet: Partial<IConnectPacket> = {},
): Promise<RawClient> {
  const client = await fixture.connect(clientId, packet);
  assert.deepEqual(await client.say({ cmd: 'subscribe', messageId: 1, subscriptions: [subscription] }), [
    `suback ${subscription.qos}`,
  ]);
  return client;
}

/** A PUBLISH. */
export function message(topic: string, payload: string, qos: QoS, retain = false): IPublishPacket {
  const shared = { cmd: 'publish', topic, payload, qos, dup: false, retain } as const;
  return qos === 0 ? shared : { ...shared, messageId: 1 };
}

/** Breaks the connection of a client. */
export async function leave(client: RawClient): Promise<void> {
  client.connection.destroy();
  await client.turn();
}
