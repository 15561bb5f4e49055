import type { Clock } from '../../../base/clock.ts';
import { textToBytes } from '../../../base/text.ts';
import { ClientConnection, type ClientOwner } from '../../../io/mqtt/client-connection.ts';
import { type ClientMessage, describeServerCode } from '../../../io/mqtt/machine/client/client-packets.ts';
import { noProperties, type PublishPacket } from '../../../io/mqtt/machine/packets.ts';
import type { Connection } from '../../../io/transport/connections.ts';

/** Credentials of a device, and the filters to which it subscribes first. */
export interface LinkLogin {
  readonly name: string;
  readonly password: string | undefined;
  readonly filters: readonly string[];
}

/** Callbacks of a link. After `onLost` or `end`, only `onClosed` follows. */
export interface LinkOwner {
  onReady(): void;
  onMessage(topic: string, payload: Uint8Array): void;
  onConfirmed(mark: object): void;
  onDropped(why: string): void;
  onLost(why: string, isLoginRefused: boolean): void;
  onClosed(): void;
}

const limits = { responseTimeoutMs: 30_000, inFlightMax: 100, packetBytesMax: 2 * 1024 * 1024 };
/** Maximum number of queued messages. Further ones are dropped. */
const waitingMax = 100;
const bufferedBytesMax = 256 * 1024;
const filterFlags = { qos: 1, noLocal: false, retainAsPublished: false, retainHandling: 0 } as const;
/** The failure texts of the MQTT codes Bad User Name or Password (0x86) and Not Authorized (0x87). */
const loginRefusals = [0x86, 0x87].map((code) => `connection: ${describeServerCode(code)}`);

/** Opaque value of a published message, passed to `onConfirmed` when the broker acknowledges it. */
type Mark = object | undefined;

/**
 * One MQTT 5 connection of a simulated device. It is ready once the broker has granted the first subscription. The
 * device's driver calls `start`, `subscribe`, `publish` and `end`. The methods from `connected` on are callbacks of the
 * MQTT client.
 */
export class DeviceLink implements ClientOwner<Mark> {
  readonly #clock: Clock;
  readonly #connection: Connection;
  readonly #client: ClientConnection<Mark>;
  readonly #filters: readonly string[];
  readonly #owner: LinkOwner;
  readonly #waiting: (readonly [ClientMessage, Mark])[] = [];
  #state: 'connecting' | 'ready' | 'ended' = 'connecting';
  /** Messages received before the SUBACK. A broker may send a queued command before it confirms the subscription. */
  #earlyMessages: (readonly [string, Uint8Array])[] | undefined;

  constructor(clock: Clock, connection: Connection, { name, password, filters }: LinkLogin, owner: LinkOwner) {
    this.#clock = clock;
    this.#connection = connection;
    this.#filters = filters;
    this.#owner = owner;
    const session = { level: 5, clientId: name, cleanStart: true, keepAlive: 60, will: undefined } as const;
    const [user, bytes] = password === undefined ? [] : [name, textToBytes(password)];
    const login = { ...session, user, password: bytes, properties: noProperties };
    this.#client = new ClientConnection(clock, connection, { ...limits, login }, this);
  }

  start(): void {
    this.#client.start();
  }

  subscribe(filters: readonly string[]): void {
    this.#client.machine.subscribe(
      this.#clock.now(),
      filters.map((filter) => ({ filter, ...filterFlags })),
    );
  }

  /** Queues a message, which `onActivity` sends. */
  publish(topic: string, json: string, qos: 0 | 1, mark: Mark): void {
    if (this.#waiting.length >= waitingMax) this.#owner.onDropped('the broker is too slow');
    else this.#waiting.push([{ topic, payload: textToBytes(json), qos, retain: false }, mark]);
  }

  /** Sends the queued messages that fit, and disconnects gracefully. */
  end(): void {
    if (this.#state === 'ended') return;
    const wasReady = this.#state === 'ready';
    this.onActivity();
    this.#state = 'ended';
    this.#client.machine.disconnect();
    if (wasReady) this.#client.end();
    else this.#client.destroy();
  }

  connected(): void {
    this.subscribe(this.#filters);
  }

  subscribed(_packetId: number, codes: readonly number[]): void {
    // MQTT reason codes from 0x80 on are failures.
    const refusal = codes.find((code) => code >= 0x80);
    const why = refusal === undefined ? undefined : `the broker refuses a filter: ${describeServerCode(refusal)}`;
    if (this.#state !== 'connecting') return why === undefined ? undefined : this.#owner.onDropped(why);
    if (why !== undefined) return this.failed('refused', why);
    this.#state = 'ready';
    this.#owner.onReady();
    for (const [topic, payload] of this.#earlyMessages?.splice(0) ?? []) this.#owner.onMessage(topic, payload);
    return undefined;
  }

  message(packet: PublishPacket): void {
    this.#client.machine.acknowledge(packet);
    if (this.#state === 'ready') this.#owner.onMessage(packet.topic, packet.payload);
    else if ((this.#earlyMessages ??= []).length < waitingMax) {
      this.#earlyMessages.push([packet.topic, new Uint8Array(packet.payload)]);
    }
  }

  skipped(packet: Pick<PublishPacket, 'topic' | 'qos' | 'packetId'>): void {
    this.#client.machine.acknowledge(packet);
    this.#owner.onDropped('a message to the device is too large');
  }

  published(mark: Mark, code: number): void {
    if (code >= 0x80) this.#owner.onDropped(`the broker refuses a message: ${describeServerCode(code)}`);
    else if (mark !== undefined) this.#owner.onConfirmed(mark);
  }

  failed(_kind: string, reason: string): void {
    if (this.#state === 'ended') return;
    this.#state = 'ended';
    this.#client.destroy();
    this.#owner.onLost(
      reason,
      loginRefusals.some((text) => reason.endsWith(text)),
    );
  }

  /** Sends queued messages as far as the in-flight limit and the socket buffer allow. */
  onActivity(): void {
    if (this.#state === 'ended') return;
    const { machine } = this.#client;
    while (machine.capacity > 0 && this.#connection.bufferedBytes < bufferedBytesMax) {
      const next = this.#waiting.shift();
      if (next === undefined) break;
      machine.publish(this.#clock.now(), next[0], next[1]);
    }
    this.#client.flush();
  }

  onClosed(): void {
    this.failed('closed', 'the broker has closed the connection');
    this.#owner.onClosed();
  }
}
