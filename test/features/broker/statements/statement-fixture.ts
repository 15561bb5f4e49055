import assert from 'node:assert/strict';
import type { IConnectPacket, IPublishPacket, ISubscription, Packet, QoS } from 'mqtt-packet';
import { SimBrokers } from '../../../testing/scenarios/broker/sim-brokers.ts';
import { connectPacket, RawClient } from '../gateway/mqtt-fixture.ts';

/** The numbers of statements in the standards of MQTT 5 and 3.1.1. `3.1.2-4..6` stands for three of them. */
export interface Statements {
  readonly v5?: string;
  readonly v3?: string;
}

/** Tests statements with each version that has them: with clean sessions on one node, and with persistent ones on changing nodes. */
export function statements(name: string, { v5, v3 }: Statements, test: (broker: TestBroker) => Promise<void>): void {
  for (const [level, numbers] of [
    [5, v5],
    [4, v3],
  ] as const) {
    if (numbers === undefined) continue;
    for (const nodes of [['a'], ['a', 'b']]) {
      it(`${name}, on ${nodes.join(' and ')} [MQTT ${level === 5 ? '5' : '3.1.1'}: ${numbers}]`, async () => {
        const brokers = await new SimBrokers(1, nodes, {
          slots: 2,
          topicAliasMax: 3,
          connectsPerMinuteMax: 0,
        }).startAll();
        await test(new TestBroker(brokers, level));
      });
    }
  }
}

/** A broker as its clients see it. Each connection goes to the next node. */
export class TestBroker {
  readonly level: 4 | 5;
  /** The fields of CONNECT for a session that outlives its connection. */
  readonly persistent: Partial<IConnectPacket> = { clean: false, properties: { sessionExpiryInterval: 60 } };
  readonly #brokers: SimBrokers;
  #count = 0;

  constructor(brokers: SimBrokers, level: 4 | 5) {
    this.#brokers = brokers;
    this.level = level;
  }

  pass(durationMs = 200): Promise<void> {
    return this.#brokers.cluster.pass(durationMs);
  }

  async dial(): Promise<RawClient> {
    const { cluster } = this.#brokers;
    this.#count += 1;
    const host = cluster.running[this.#count % cluster.running.length] ?? '';
    const dial = cluster.network.machine('clients').connections.dial({ host, port: 1883 }, { timeoutMs: 500 });
    return new RawClient(cluster.simulator, await cluster.settle(dial), this.level);
  }

  /** Sends CONNECT with exactly these fields. The answer stays in the packets of the client. */
  async greet(clientId: string, fields: Partial<IConnectPacket> = {}): Promise<RawClient> {
    const client = await this.dial();
    await this.send(client, connectPacket({ protocolVersion: this.level, clientId, keepalive: 0, ...fields }));
    return client;
  }

  async connect(clientId: string, fields: Partial<IConnectPacket> = {}): Promise<RawClient> {
    const usual = this.#brokers.cluster.running.length > 1 ? this.persistent : {};
    const client = await this.greet(clientId, {
      ...usual,
      ...fields,
      properties: { ...usual.properties, ...fields.properties },
    });
    const { reasonCode, returnCode } = next(client, 'connack');
    assert.equal(reasonCode ?? returnCode, 0);
    return client;
  }

  async subscriber(
    clientId: string,
    topic: string,
    qos: QoS,
    fields: Partial<IConnectPacket> = {},
  ): Promise<RawClient> {
    const client = await this.connect(clientId, fields);
    await this.subscribe(client, { topic, qos });
    return client;
  }

  async subscribe(client: RawClient, subscription: ISubscription, id?: number): Promise<void> {
    const properties = id === undefined ? {} : { subscriptionIdentifier: id };
    await this.send(client, { cmd: 'subscribe', messageId: 7, subscriptions: [subscription], properties });
    const { messageId, granted } = next(client, 'suback');
    assert.deepEqual([messageId, granted], [7, [subscription.qos]]);
  }

  /** Another client publishes a message. */
  async publish(topic: string, payload: string, fields: Partial<IPublishPacket> = {}): Promise<void> {
    const client = await this.connect('publisher');
    await this.send(client, publish(topic, payload, fields));
    if (fields.qos === 2) await this.send(client, { cmd: 'pubrel', messageId: 1 });
    await this.send(client, { cmd: 'disconnect' });
  }

  async send(client: RawClient, ...packets: readonly (Packet | Uint8Array)[]): Promise<void> {
    for (const packet of packets) {
      if (packet instanceof Uint8Array) client.bytes(packet);
      else client.send(packet);
    }
    await this.pass();
  }

  async cut(client: RawClient): Promise<void> {
    client.connection.destroy();
    await this.pass();
  }
}

/** A PUBLISH, by default at QoS 1. */
export function publish(topic: string, payload: string, fields: Partial<IPublishPacket> = {}): IPublishPacket {
  return { cmd: 'publish', topic, payload, qos: 1, messageId: 1, dup: false, retain: false, ...fields };
}

/** Takes the next packet of a client, which must be of this kind. */
export function next<Kind extends Packet['cmd']>(client: RawClient, cmd: Kind): Extract<Packet, { cmd: Kind }> {
  const packet = client.packets.shift();
  assert.equal(packet?.cmd, cmd);
  return packet as Extract<Packet, { cmd: Kind }>;
}

/** Takes all packets of a client, and compares them: a message as `payload q1 dup retain`, others by their kind. */
export function expectPackets(client: RawClient, ...expected: readonly string[]): void {
  const got = client.packets
    .splice(0)
    .map((packet) =>
      packet.cmd === 'publish'
        ? `${packet.payload.toString()} q${packet.qos}${packet.dup ? ' dup' : ''}${packet.retain ? ' retain' : ''}`
        : packet.cmd,
    );
  assert.deepEqual(got, expected);
}

/** A packet from its first byte, and numbers, and texts with their length. */
export function bytesOf(head: number, ...parts: readonly (number | string | readonly number[])[]): Uint8Array {
  const body = parts.flatMap((part) => {
    if (typeof part !== 'string') return part;
    const bytes = [...Buffer.from(part)];
    return [bytes.length >> 8, bytes.length & 0xff, ...bytes];
  });
  assert.ok(body.length < 0x80);
  return Uint8Array.of(head, body.length, ...body);
}
