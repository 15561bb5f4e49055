import { randomUUID } from 'node:crypto';
import { unlessAborted } from '../../base/abort-listener.ts';
import { findAddress } from '../../base/address.ts';
import type { Clock } from '../../base/clock.ts';
import { ClusterError, errorText, withoutCode } from '../../base/errors.ts';
import { checkInteger } from '../../base/option-checks.ts';
import { Pending } from '../../base/pending.ts';
import { bytesToText, textToBytes } from '../../base/text.ts';
import { endsInTime } from '../../base/time/waiting.ts';
import { ClientConnection } from '../../io/mqtt/client-connection.ts';
import type { ClientLogin } from '../../io/mqtt/machine/client/client-packets.ts';
import type { Connection } from '../../io/transport/connections.ts';
import { TcpConnections } from '../../io/transport/tcp-connections.ts';
import { createTlsDialer } from '../../io/transport/tls-connections.ts';
import { measureLoad } from '../../host/operations-service/measure-load.ts';
import type { LoadRequest, LoadResult } from '../../host/operations-service/operations-contract.ts';

/** A benchmark that sends messages at QoS 1 from a client at one address to a client at another. */
export interface MqttLoad extends Omit<LoadRequest, 'kind'> {
  readonly from: string;
  readonly login: { readonly username?: string; readonly password?: string };
}

const limits = { responseTimeoutMs: 10_000, inFlightMax: 65_000, packetBytesMax: 2_000_000 };

/** Measures the time until the subscriber receives each message, and checks their order. */
export async function sendMqttLoad(clock: Clock, load: MqttLoad, signal: AbortSignal): Promise<LoadResult> {
  const { from, to, durationMs, bytes, inFlight } = load;
  checkInteger('the number of bytes', bytes, 1, 1_000_000);
  checkInteger('the number in flight', inFlight, 1, 1000);
  const clients = new LoadClients(clock, load, signal);
  try {
    await clients.subscribe(await clients.open(to));
    const publisher = await clients.open(from);
    const step = (): Promise<void> => clients.publish(publisher);
    return await measureLoad(clock, { durationMs, concurrency: 1, stepSize: inFlight, step });
  } finally {
    clients.close();
  }
}

type Client = ClientConnection<undefined>;

/**
 * The MQTT clients of one benchmark. They wait for one response at a time, and the first failure ends the benchmark.
 */
class LoadClients {
  readonly #clock: Clock;
  readonly #load: MqttLoad;
  readonly #topic = `scalebus-bench/${randomUUID()}`;
  readonly #clients: Client[] = [];
  readonly #failed = new AbortController();
  readonly #ended: AbortSignal;
  #response = new Pending();
  #sent = 0;
  #received = 0;

  constructor(clock: Clock, load: MqttLoad, signal: AbortSignal) {
    this.#clock = clock;
    this.#load = load;
    this.#ended = AbortSignal.any([signal, this.#failed.signal]);
  }

  async open(url: string): Promise<Client> {
    const connection = await dial(this.#clock, url);
    const settings = { ...limits, login: toLogin(this.#load) };
    const refused = 'the login was refused; give SCALEBUS_MQTT_LOGIN as USER=PASSWORD';
    const client: Client = new ClientConnection(this.#clock, connection, settings, {
      connected: () => this.#response.resolve(),
      // The code of a SUBACK is the granted QoS.
      subscribed: (_id, [code]) =>
        code === 1 ? this.#response.resolve() : this.#fail('the user needs all permissions on scalebus-bench/#'),
      message: (packet) => {
        this.#received += 1;
        // Each payload is the sequence number of its message.
        if (Number(bytesToText(packet.payload)) !== this.#received) this.#fail('a message was lost or overtaken');
        client.machine.acknowledge(packet);
        if (this.#received === this.#sent) this.#response.resolve();
      },
      skipped: () => this.#fail('a message is larger than it was sent'),
      published: () => undefined,
      failed: (kind, reason) => this.#fail(kind === 'refused' ? refused : `${url}: ${reason}`),
      onActivity: () => client.flush(),
      onClosed: () => this.#fail(`${url}: the broker has closed the connection`),
    });
    this.#clients.push(client);
    client.start();
    await this.#flushAndWait(client);
    return client;
  }

  subscribe(client: Client): Promise<void> {
    const flags = { qos: 1, noLocal: false, retainAsPublished: false, retainHandling: 0 } as const;
    client.machine.subscribe(this.#clock.now(), [{ filter: this.#topic, ...flags }]);
    return this.#flushAndWait(client);
  }

  /** Publishes `inFlight` messages, and resolves when the subscriber has received them all. */
  publish(client: Client): Promise<void> {
    for (let count = 0; count < this.#load.inFlight; count += 1) {
      this.#sent += 1;
      const payload = textToBytes(String(this.#sent).padEnd(this.#load.bytes));
      client.machine.publish(this.#clock.now(), { topic: this.#topic, payload, qos: 1, retain: false }, undefined);
    }
    return this.#flushAndWait(client);
  }

  close(): void {
    for (const client of this.#clients) client.destroy();
  }

  /**
   * Flushes a client, and waits for the response. A broker may acknowledge a message and then drop it, so the wait
   * fails if the subscriber makes no progress.
   */
  async #flushAndWait(client: Client): Promise<void> {
    this.#response = new Pending();
    const responded = unlessAborted(this.#response.promise, this.#ended);
    client.flush();
    let receivedBefore = this.#received;
    while (!(await endsInTime(this.#clock, limits.responseTimeoutMs, responded))) {
      if (this.#received === receivedBefore) this.#fail('no answer for 10 s');
      receivedBefore = this.#received;
    }
  }

  #fail(reason: string): void {
    this.#failed.abort(new ClusterError('unavailable', reason));
  }
}

function toLogin({ login: { username: user, password } }: MqttLoad): ClientLogin {
  const secret = password === undefined ? undefined : textToBytes(password);
  // Protocol level 4 is MQTT 3.1.1.
  const session = { level: 4, clientId: `bench-${randomUUID()}`, cleanStart: true, keepAlive: 60 } as const;
  return { ...session, user, password: secret, will: undefined, properties: {} };
}

async function dial(clock: Clock, url: string): Promise<Connection> {
  const isSecure = url.startsWith('mqtts://');
  const address = findAddress(url.replace(/^mqtts?:\/\//, ''), isSecure ? 8883 : 1883);
  if (address === undefined) throw new ClusterError('invalid-options', `${url} is not HOST:PORT or mqtts://HOST:PORT`);
  const connections = isSecure ? createTlsDialer(clock, {}) : new TcpConnections({ clock });
  return connections.dial(address, { timeoutMs: limits.responseTimeoutMs }).catch((cause: unknown) => {
    throw new ClusterError('unavailable', `${url}: ${withoutCode(errorText(cause))}`, { cause });
  });
}
