import {
  generate,
  type IConnectPacket,
  type IPublishPacket,
  type ISubscribePacket,
  type Packet,
  parser,
} from 'mqtt-packet';
import type { Connection } from '../../../../src/io/transport/connections.ts';
import type { SimCluster } from '../../../../src/testing/sim-cluster.ts';

/**
 * The ways in which a server can be down. `killed` refuses TCP connections, and `unreachable` drops all packets.
 * `stopped` is like SIGSTOP: connections are accepted, but nothing responds. `refuses` rejects the MQTT login, and
 * `closes` accepts it but closes the connection at the next packet.
 */
export const targetFaults = ['killed', 'stopped', 'unreachable', 'refuses', 'closes'] as const;

/** A message that a target has accepted. */
export interface Arrival {
  readonly target: string;
  readonly atMs: number;
  /** The host of the client. */
  readonly from: string;
  readonly id: string | undefined;
  readonly text: string;
  readonly packet: IPublishPacket;
}

/**
 * An external MQTT server on a simulated machine, to which a bridge under test sends its messages. It records each
 * message that it accepts in the shared list `arrivals`, and can be made to fail. It shares no packet code with the
 * bridge.
 */
export class SimTarget {
  readonly name: string;
  readonly logins: IConnectPacket[] = [];
  /** The filters of all subscriptions so far. */
  readonly filters: string[] = [];
  /** The topics of the retained messages that are sent for each subscription. */
  retained: readonly string[] = [];
  /** Decides the reason code for a published message, or returns `close` to drop the connection. */
  chooseReasonCode: (packet: IPublishPacket) => number | 'close' = () => 0;
  readonly #cluster: SimCluster;
  readonly #arrivals: Arrival[];
  readonly #connections = new Set<Connection>();
  #fault: (typeof targetFaults)[number] | undefined;

  constructor(cluster: SimCluster, name: string, arrivals: Arrival[]) {
    this.name = name;
    this.#cluster = cluster;
    this.#arrivals = arrivals;
  }

  async listen(): Promise<void> {
    await this.#cluster.network
      .machine(this.name)
      .connections.listen({ host: this.name, port: 1883 }, (connection) => this.#accept(connection));
  }

  /** Injects a fault, or restores the server if `fault` is omitted. */
  set(fault?: (typeof targetFaults)[number]): void {
    if (fault === this.#fault) return;
    this.#fault = fault;
    const dialOutcome = fault === 'unreachable' ? 'silence' : 'open';
    this.#cluster.network.faults.setDialFate(this.name, fault === 'killed' ? 'refuse' : dialOutcome);
    if (!this.#isSilent) for (const connection of this.#connections) connection.destroy();
  }

  get #isSilent(): boolean {
    return this.#fault === 'stopped' || this.#fault === 'unreachable';
  }

  #accept(connection: Connection): void {
    const reader = parser();
    let protocolVersion = 4;
    let isOpen = true;
    const respond = (packet: Packet): void => connection.write(generate(packet, { protocolVersion }));
    reader.on('packet', (packet) => {
      if (!isOpen) return;
      if (packet.cmd === 'connect') protocolVersion = packet.protocolVersion ?? 4;
      isOpen = this.#handlePacket(packet, connection.remote, respond);
      if (!isOpen) connection.destroy();
    });
    this.#connections.add(connection);
    connection.listen({
      onBytes: (bytes) => {
        if (!this.#isSilent) reader.parse(new Uint8Array(bytes) as Parameters<typeof reader.parse>[0]);
      },
      onDrain: () => undefined,
      onClosed: () => void this.#connections.delete(connection),
    });
  }

  /** Handles a packet. Returns false to close the connection. */
  #handlePacket(packet: Packet, remote: string, respond: (packet: Packet) => void): boolean {
    if (packet.cmd === 'connect') {
      this.logins.push(packet);
      // 5 and 0x87 mean "not authorized" in MQTT 3.1.1 and MQTT 5.
      const [returnCode, reasonCode] = this.#fault === 'refuses' ? [5, 0x87] : [0, 0];
      respond({
        cmd: 'connack',
        sessionPresent: false,
        returnCode,
        reasonCode,
        properties: { maximumPacketSize: 10_000 },
      });
      return true;
    }
    if (this.#fault !== undefined) return false;
    if (packet.cmd === 'pingreq') respond({ cmd: 'pingresp' });
    if (packet.cmd === 'subscribe') this.#subscribe(packet, respond);
    if (packet.cmd !== 'publish') return packet.cmd !== 'disconnect';
    const reasonCode = this.chooseReasonCode(packet);
    if (reasonCode === 'close') return false;
    if (reasonCode === 0) this.#recordArrival(packet, remote);
    if (packet.qos > 0) respond({ cmd: 'puback', messageId: packet.messageId ?? 0, reasonCode });
    return true;
  }

  #subscribe({ messageId = 0, subscriptions }: ISubscribePacket, respond: (packet: Packet) => void): void {
    this.filters.push(...subscriptions.map(({ topic }) => topic));
    respond({ cmd: 'suback', messageId, granted: subscriptions.map(({ qos }) => qos) });
    for (const [at, topic] of this.retained.entries()) {
      respond({ cmd: 'publish', topic, payload: '1', qos: 1, retain: true, dup: false, messageId: at + 1 });
    }
  }

  #recordArrival(packet: IPublishPacket, remote: string): void {
    const id = packet.properties?.userProperties?.['scalebus-id']?.toString();
    this.#arrivals.push({
      target: this.name,
      atMs: this.#cluster.simulator.now(),
      from: remote.replace(/:\d+$/, ''),
      id,
      text: packet.payload.toString(),
      packet,
    });
  }
}
