import { createMqttBroker } from '../../../../../src/features/broker/mqtt-broker.ts';
import type { MqttBrokerOptions } from '../../../../../src/features/broker/options.ts';
import { type SimClientOptions, SimMqttClient } from '../../../../testing/scenarios/broker/sim-mqtt-client.ts';
import type { DeviceEntry } from '../../../../../src/features/devices/api.ts';
import type { Site } from './site.ts';

/** An MQTT client of a simulated site. */
export class Talker extends SimMqttClient {
  readonly #site: Site;

  constructor(site: Site, options: SimClientOptions) {
    super(site, options);
    this.#site = site;
  }

  /** Publishes, and returns what has arrived since the last call as `topic payload`. */
  async say(topic: string, value: unknown = {}): Promise<string[]> {
    this.publish(topic, typeof value === 'string' ? value : JSON.stringify(value), 1);
    await this.#site.pass(500);
    return this.take();
  }

  take(): string[] {
    return this.messages.splice(0).map(({ topic, payload }) => `${topic} ${payload.toString('latin1')}`);
  }
}

let count = 0;

/** Tries to connect. `login` is `user:password`, or a user alone. */
export async function join(
  site: Site,
  login: string | undefined,
  filters: readonly string[] = [],
  { node = 'a', ...more }: Partial<SimClientOptions> & { readonly node?: string } = {},
): Promise<Talker> {
  const [username, password] = login?.split(':') ?? [];
  count += 1;
  const client = new Talker(site, {
    clientId: `c${count}`,
    clean: true,
    filters,
    ...(username !== undefined && { username }),
    ...(password !== undefined && { password: Buffer.from(password) }),
    ...more,
  });
  client.connect(node);
  await site.pass(1000);
  return client;
}

/** Starts a broker with devices on each of the nodes. */
export async function startBrokers(site: Site, options: MqttBrokerOptions, nodes = ['a']): Promise<void> {
  for (const node of nodes) {
    const listen = `mqtt://${node}:1883`;
    await site.load(createMqttBroker(site.node(node), { listen, slots: 4, devices: true, ...options }).start());
  }
  await site.pass(6000);
}

/** Sends one HTTP request to `a:7000`. Returns status and body. */
export async function request(site: Site, line: string, body = '', headers = ''): Promise<string> {
  const peer = await site.dial();
  await peer.say(`${line} HTTP/1.1\r\n${headers}Content-Length: ${body.length}\r\n\r\n${body}`);
  await site.pass(1000);
  const answer = peer.take();
  return `${answer.slice(9, 12)} ${answer.slice(answer.indexOf('\r\n\r\n') + 4)}`;
}

export function put(site: Site, name: string, entry: DeviceEntry = {}): Promise<unknown> {
  return site.load(site.node('a').devices.put(name, entry));
}

/** The documents of the tenant `acme`. */
export const acme = 'kind: tenant\nname: acme';
