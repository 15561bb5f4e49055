import { randomUUID } from 'node:crypto';
import { unlessAborted } from '../../core/abort-listener.js';
import { findAddress } from '../../core/address.js';
import type { Clock } from '../../core/clock.js';
import { ClusterError, errorText, withoutCode } from '../../core/errors.js';
import { checkInteger } from '../../core/option-checks.js';
import { Pending } from '../../core/pending.js';
import { bytesToText, textToBytes } from '../../core/text.js';
import { endsInTime } from '../../core/time/waiting.js';
import { ClientConnection } from '../../io/mqtt/client-connection.js';
import type { ClientLogin } from '../../io/mqtt/machine/client/client-packets.js';
import type { Connection } from '../../io/transport/connections.js';
import { TcpConnections } from '../../io/transport/tcp-connections.js';
import { createTlsDialer } from '../../io/transport/tls-connections.js';
import { measureLoad } from './measure-load.js';
import type { LoadRequest, LoadResult } from './operations-contract.js';

/** Messages at QoS 1 from a client at one address to a client at another one. */
export interface MqttLoad extends Omit<LoadRequest, 'kind'> {
  readonly from: string;
  readonly login: { readonly username?: string; readonly password?: string };
}

const limits = { answerMs: 10_000, inFlightMax: 65_000, packetBytesMax: 2_000_000 };

/** Measures until the subscriber has each message, and checks their order. */
export async function sendMqttLoad(clock: Clock, load: MqttLoad, signal: AbortSignal): Promise<LoadResult> {
  const { from, to, durationMs, bytes, inFlight } = load;
  checkInteger('the number of bytes', bytes, 1, 1_000_000);
  checkInteger('the number in flight', inFlight, 1, 1000);
  const topic = `scalebus-bench/${randomUUID()}`;
  const clients: ClientConnection<undefined>[] = [];
  const failed = new AbortController();
  const fail = (reason: string): void => failed.abort(new ClusterError('unavailable', reason));
  const ended = AbortSignal.any([signal, failed.signal]);
  let [sent, received, answer] = [0, 0, new Pending()];
  const ask = async (send: () => void): Promise<void> => {
    const [waiting, before] = [(answer = new Pending()), received];
    send();
    // A broker may confirm a message and then drop it, so silence of the subscriber has its own deadline.
    for (
      let seen = before;
      !(await endsInTime(clock, limits.answerMs, unlessAborted(waiting.promise, ended)));
      seen = received
    ) {
      if (received === seen) fail('no answer for 10 s');
    }
  };
  const open = async (url: string): Promise<ClientConnection<undefined>> => {
    const client = new ClientConnection<undefined>(
      clock,
      await dial(clock, url),
      { ...limits, login: toLogin(load) },
      {
        connected: () => answer.resolve(),
        subscribed: (_id, [code]) =>
          code === 1 ? answer.resolve() : fail('the user needs all rights on scalebus-bench/#'),
        message: (packet) => {
          received += 1;
          if (Number(bytesToText(packet.payload)) !== received) fail('a message was lost or overtaken');
          client.machine.acknowledge(packet);
          if (received === sent) answer.resolve();
        },
        skipped: () => fail('a message has grown'),
        published: () => undefined,
        failed: (kind, reason) =>
          fail(
            kind === 'refused'
              ? 'the login was refused; give SCALEBUS_MQTT_LOGIN as USER=PASSWORD'
              : `${url}: ${reason}`,
          ),
        proceed: () => client.flush(),
        onClosed: () => fail(`${url}: the broker has closed the connection`),
      },
    );
    clients.push(client);
    await ask(() => client.start());
    return client;
  };
  try {
    const subscriber = await open(to);
    await ask(() => {
      subscriber.machine.subscribe(clock.now(), [
        { filter: topic, qos: 1, noLocal: false, retainAsPublished: false, retainHandling: 0 },
      ]);
      subscriber.flush();
    });
    const publisher = await open(from);
    const publish = (): void => {
      for (let count = 0; count < inFlight; count += 1) {
        const payload = textToBytes(String((sent += 1)).padEnd(bytes));
        publisher.machine.publish(clock.now(), { topic, payload, qos: 1, retain: false }, undefined);
      }
      publisher.flush();
    };
    return await measureLoad(clock, { durationMs, concurrency: 1, stepSize: inFlight, step: () => ask(publish) });
  } finally {
    for (const client of clients) client.destroy();
  }
}

function toLogin({ login: { username: user, password } }: MqttLoad): ClientLogin {
  const secret = password === undefined ? undefined : textToBytes(password);
  const session = { level: 4, clientId: `bench-${randomUUID()}`, cleanStart: true, keepAlive: 60 } as const;
  return { ...session, user, password: secret, will: undefined, properties: {} };
}

async function dial(clock: Clock, url: string): Promise<Connection> {
  const isSecure = url.startsWith('mqtts://');
  const address = findAddress(url.replace(/^mqtts?:\/\//, ''), isSecure ? 8883 : 1883);
  if (address === undefined) throw new ClusterError('invalid-options', `${url} is not HOST:PORT or mqtts://HOST:PORT`);
  const connections = isSecure ? createTlsDialer(clock, {}) : new TcpConnections({ clock });
  return connections.dial(address, { timeoutMs: limits.answerMs }).catch((cause: unknown) => {
    throw new ClusterError('unavailable', `${url}: ${withoutCode(errorText(cause))}`, { cause });
  });
}
