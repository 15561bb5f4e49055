import { generate, type Packet, parser } from 'mqtt-packet';
import type { Connection } from '../../../../../src/io/transport/connections.ts';

/** A topic, and bytes, a text or a value for JSON. */
export type Message = readonly [topic: string, payload: unknown];

/** A broker that sends its retained messages in the given order. With QoS 1 it drops those above its queue, as mosquitto does. */
export class RetainingBroker {
  readonly clients: Set<Connection> = new Set();
  /** What clients have published. */
  readonly published: [topic: string, payload: Buffer][] = [];
  retained: readonly Message[] = [];
  queueMax = Infinity;
  /** The filters of each SUBSCRIBE. Those after `subscribesMax` are refused. */
  readonly subscribes: string[][] = [];
  subscribesMax = Infinity;

  readonly accept = (connection: Connection): void => {
    const packets = parser().on('packet', (packet) => this.#onPacket(connection, packet));
    connection.listen({
      onBytes: (bytes) => void packets.parse(Buffer.from(bytes)),
      onDrain: () => undefined,
      onClosed: () => void this.clients.delete(connection),
    });
    this.clients.add(connection);
  };

  publish(message: Message, retain = false): void {
    for (const client of this.clients) client.write(toPacket(message, 0, retain));
  }

  #onPacket(connection: Connection, packet: Packet): void {
    const { messageId = 0 } = packet;
    if (packet.cmd === 'publish') this.published.push([packet.topic, Buffer.from(packet.payload)]);
    if (packet.cmd === 'connect') connection.write(Buffer.of(0x20, 2, 0, 0));
    else if (packet.cmd === 'pingreq') connection.write(Buffer.of(0xd0, 0));
    else if (packet.cmd === 'publish' && packet.qos > 0) connection.write(generate({ cmd: 'puback', messageId }));
    else if (packet.cmd === 'subscribe') {
      const isRefused = this.subscribes.push(packet.subscriptions.map(({ topic }) => topic)) > this.subscribesMax;
      const granted = packet.subscriptions.map(({ qos }) => (isRefused ? 0x80 : qos));
      connection.write(generate({ cmd: 'suback', messageId, granted }));
      if (isRefused) return;
      const isQueued = granted[0] === 1;
      for (const [at, message] of this.retained.slice(0, isQueued ? this.queueMax : Infinity).entries()) {
        connection.write(toPacket(message, isQueued ? at + 1 : 0, true));
      }
    }
  }
}

function toPacket([topic, value]: Message, messageId: number, retain: boolean): Buffer {
  const payload = typeof value === 'string' || Buffer.isBuffer(value) ? value : JSON.stringify(value);
  return generate({ cmd: 'publish', topic, payload, qos: messageId > 0 ? 1 : 0, messageId, dup: false, retain });
}
