import type { Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import { Listeners } from '../../base/listeners.ts';
import { waitFor } from '../../base/time/waiting.ts';
import { ClientConnection } from '../../io/mqtt/client-connection.ts';
import {
  type ClientLogin,
  type ClientMessage,
  describeServerCode,
} from '../../io/mqtt/machine/client/client-packets.ts';
import type { PublishPacket } from '../../io/mqtt/machine/packets.ts';
import type { Connection } from '../../io/transport/connections.ts';

export interface RetainedClientDeps {
  readonly clock: Clock;
  readonly signal: AbortSignal;
  /** Name of the broker in error messages. It contains no password. */
  readonly name: string;
  readonly login: ClientLogin;
}

/**
 * One connection to an MQTT broker, with which `scalebus retained copy` reads or writes retained messages. Every
 * asynchronous method rejects when the connection fails.
 */
export class RetainedClient {
  /** The messages that the broker has refused, or that were too large to read, each with the reason. */
  readonly failed: { readonly topic: string; readonly why: string }[] = [];
  readonly #deps: RetainedClientDeps;
  readonly #client: ClientConnection<string>;
  /** Notifies `#waitUntil` after each batch of received packets, and when the connection fails. */
  readonly #changes = new Listeners<void>();
  readonly #retained = new Map<string, ClientMessage>();
  readonly #onAbort = (): void => this.#fail(new ClusterError('cancelled', 'the command was interrupted'));
  #bytes = 0;
  /** Time of the last retained message, or of the subscription if none has arrived. */
  #lastRetainedAt = 0;
  /** Reason codes of the last SUBACK, one per filter. */
  #subackCodes: readonly number[] = [];
  #error: ClusterError | undefined;
  /** False if the broker has announced that it supports no retained messages, or only QoS 0. */
  mayRetain = true;

  constructor(connection: Connection, deps: RetainedClientDeps) {
    const { clock, name, login, signal } = deps;
    this.#deps = deps;
    const limits = { login, responseTimeoutMs, inFlightMax: 16, packetBytesMax: 64 * 1024 * 1024 };
    this.#client = new ClientConnection<string>(clock, connection, limits, {
      connected: ({ properties }) => {
        this.mayRetain = properties.retainAvailable !== 0 && properties.qosMax !== 0;
      },
      message: (packet) => this.#onMessage(packet),
      skipped: ({ topic }) => void this.failed.push({ topic, why: 'it is larger than 64 MiB' }),
      published: (topic, code) => {
        // MQTT reason codes from 0x80 up are failures.
        if (code >= 0x80) this.failed.push({ topic, why: describeServerCode(code) });
      },
      subscribed: (_packetId, codes) => {
        this.#subackCodes = codes;
      },
      failed: (kind, reason) =>
        this.#fail(new ClusterError(kind === 'refused' ? 'rejected' : 'link-lost', `${name}: ${reason}`)),
      onActivity: () => {
        this.#client.flush();
        this.#changes.tell();
      },
      onClosed: () => this.#fail(new ClusterError('link-lost', `${name} has closed the connection`)),
    });
    signal.addEventListener('abort', this.#onAbort);
  }

  /** Logs in. */
  open(): Promise<void> {
    this.#client.start();
    // `isWaiting` is true while the broker owes a response, here the CONNACK.
    return this.#waitUntil(() => !this.#client.machine.isWaiting);
  }

  /**
   * Reads the retained messages of these filters, by topic. MQTT does not mark the last one, so the read ends when none
   * has arrived for `quietMs`. It subscribes at QoS 0, because mosquitto would drop what does not fit into the queue of
   * a session. Rejects with `unauthorized` if a filter is refused.
   */
  async read(filters: readonly string[], quietMs: number): Promise<ReadonlyMap<string, ClientMessage>> {
    const { clock, name } = this.#deps;
    const { machine } = this.#client;
    const flags = { qos: 0, noLocal: false, retainAsPublished: false, retainHandling: 0 } as const;
    machine.subscribe(
      clock.now(),
      filters.map((filter) => ({ filter, ...flags })),
    );
    await this.#waitUntil(() => !machine.isWaiting);
    const refused = filters.find((_filter, at) => (this.#subackCodes[at] ?? 0x80) >= 0x80);
    if (refused !== undefined) {
      throw new ClusterError('unauthorized', `${name} refuses the filter ${refused}; give another user, or --filter`);
    }
    this.#lastRetainedAt = clock.now();
    // Repeat until one quiet period and one ping have passed without a new retained message.
    for (let seenAt = -1; seenAt !== this.#lastRetainedAt;) {
      seenAt = this.#lastRetainedAt;
      await this.#waitUntil(() => clock.now() >= seenAt + quietMs, quietMs);
      // The response to a ping arrives after any large message that is still in transit.
      machine.ping(clock.now());
      await this.#waitUntil(() => !machine.isWaiting);
    }
    return this.#retained;
  }

  /** Publishes the messages. Resolves when the broker has acknowledged or refused each one. */
  async write(messages: Iterable<ClientMessage>): Promise<void> {
    const { machine } = this.#client;
    for (const message of messages) {
      // `capacity` is the number of further messages that may be in flight.
      if (machine.capacity <= 0) await this.#waitUntil(() => machine.capacity > 0);
      machine.publish(this.#deps.clock.now(), message, message.topic);
    }
    await this.#waitUntil(() => machine.inFlight === 0);
  }

  close(): void {
    this.#deps.signal.removeEventListener('abort', this.#onAbort);
    this.#client.machine.disconnect();
    if (this.#error === undefined) this.#client.end();
    else this.#client.destroy();
  }

  #onMessage(packet: PublishPacket): void {
    const { topic, payload, retain } = packet;
    this.#client.machine.acknowledge(packet);
    if (!retain) return;
    const { correlationData } = packet.properties;
    // Copy the bytes, because the packet shares its buffer with later data.
    const properties = {
      ...packet.properties,
      ...(correlationData && { correlationData: new Uint8Array(correlationData) }),
    };
    this.#lastRetainedAt = this.#deps.clock.now();
    // 256 bytes is the estimated overhead of a stored message.
    this.#bytes += topic.length + payload.length + 256;
    this.#retained.set(topic, { topic, payload: new Uint8Array(payload), qos: 1, retain, properties });
    if (this.#bytes <= bytesMax) return;
    this.#fail(
      new ClusterError('too-large', `${this.#deps.name} has more than 512 MiB; copy them in parts with --filter`),
    );
  }

  /**
   * Waits until `condition` returns true or the connection fails. The client's state machine enforces the response
   * timeout.
   */
  async #waitUntil(condition: () => boolean, checkMs = responseTimeoutMs): Promise<void> {
    this.#client.flush();
    while (this.#error === undefined && !condition()) {
      await waitFor(this.#deps.clock, checkMs, (wake) => this.#changes.add(wake));
    }
    if (this.#error !== undefined) throw this.#error;
  }

  #fail(error: ClusterError): void {
    this.#error ??= error;
    this.#changes.tell();
  }
}

const responseTimeoutMs = 30_000;
const bytesMax = 512 * 1024 * 1024;
