import assert from 'node:assert/strict';
import type { IConnectPacket } from 'mqtt-packet';
import type { HeapReading } from '../../../src/cluster/access/heap-guard.ts';
import type { ConsoleApp } from '../../../src/console/console-app.ts';
import type { ConsoleResponse } from '../../../src/console/http-message.ts';
import { openConsole } from '../../../src/console/open-console.ts';
import { must } from '../../../src/base/assert.ts';
import { CancelSource } from '../../../src/base/cancel.ts';
import { textToBytes } from '../../../src/base/text.ts';
import { createMqttBroker } from '../../../src/features/broker/mqtt-broker.ts';
import { createMsgpackCodec } from '../../../src/io/codec/msgpack-codec.ts';
import type { ClusterNode } from '../../../src/node/cluster-node.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import { connectPacket, RawClient } from '../../features/broker/gateway/mqtt-fixture.ts';
import { settleLoading } from '../../settle-loading.ts';
import { Plant } from '../../state/resources/plant.ts';
import { findAddress } from '../../../src/base/address.ts';
import { sentToText } from '../../console/sent-text.ts';

/** The key of every account. */
export const key = 'the key of each account';

/** Every right, as fields of a flow map. */
export const allRights = `key: ${key}, manage: ['*'], publish: ['/**'], subscribe: ['/**'], request: ['/**'], follow: ['*'], call: ['*'], edge: true`;

/** The status and the body of an answer. */
export interface Reply {
  readonly status: number;
  readonly text: string;
}

/** A simulated node with a broker and a console. `root`, `admin@acme` and `admin@zeta` have every right. */
export class TenantSite {
  readonly plant: Plant;
  /** Further headers of each request. */
  headers: Readonly<Record<string, string>> = {};
  readonly #app: ConsoleApp;

  /** Each of the `others` has a broker too. */
  static async start(
    options: NodeOptions = {},
    others: readonly string[] = [],
    heap?: HeapReading,
  ): Promise<TenantSite> {
    const plant = new Plant(1, ['a', 'b', 'c']);
    if (heap !== undefined) plant.readHeap = () => heap;
    const node = await plant.add('a', { data: 'data', ...options });
    for (const name of others) await plant.add(name, { data: 'data', ...options });
    await plant.pass(1000);
    await plant.apply(
      `{ kind: account, name: root, ${allRights} }`,
      ...['acme', 'zeta'].flatMap((name) => [
        `{ kind: tenant, name: ${name} }`,
        `{ kind: account, name: admin, tenant: ${name}, ${allRights} }`,
      ]),
    );
    await startBrokers(plant, node, ...others.map((name) => plant.node(name)));
    return new TenantSite(plant, (await settleLoading(plant.simulator, openConsole(node, { accounts: true }))).app);
  }

  private constructor(plant: Plant, app: ConsoleApp) {
    this.plant = plant;
    this.#app = app;
  }

  get node(): ClusterNode {
    return this.plant.node('a');
  }

  /** Starts a second node with a broker. */
  async addBroker(name: 'b'): Promise<void> {
    await startBrokers(this.plant, await this.plant.add(name));
    await this.plant.pass(6000);
  }

  /** The CONNACK is the first packet of the client. */
  async greet(
    username: string,
    clientId: string,
    more: Partial<IConnectPacket> = {},
    at = 'a:1883',
  ): Promise<RawClient> {
    const dial = this.plant.network
      .machine('clients')
      .connections.dial(must(findAddress(at), 'an address'), { timeoutMs: 500 });
    const client = new RawClient(this.plant.simulator, await this.plant.settle(dial), 5);
    client.send(
      connectPacket({ protocolVersion: 5, keepalive: 0, clientId, username, password: Buffer.from(key), ...more }),
    );
    await this.plant.until(() => client.packets.length > 0);
    return client;
  }

  async connect(...wish: Parameters<TenantSite['greet']>): Promise<RawClient> {
    const client = await this.greet(...wish);
    assert.deepEqual(client.take(), ['connack 0x0']);
    return client;
  }

  /** Waits for something that may import modules. */
  loading<T>(work: Promise<T>): Promise<T> {
    return settleLoading(this.plant.simulator, work);
  }

  /** With a body it is a POST. */
  async ask(user: string, address: string, body?: object): Promise<Reply> {
    const answer = await this.#send(user, address, body);
    assert.ok('status' in answer);
    return { status: answer.status, text: sentToText(answer.body) };
  }

  /** The text of an answer that has succeeded. */
  async read(user: string, address: string, body?: object): Promise<string> {
    const { status, text } = await this.ask(user, address, body);
    assert.equal(status, 200, text);
    return text;
  }

  async apply(user: string, ...documents: readonly string[]): Promise<Reply> {
    const reply = await this.ask(user, 'resources/apply', { text: documents.join('\n---\n') });
    await this.plant.pass(500);
    return reply;
  }

  /** Calls a method as a command with a login does. */
  async relay(user: string, route: string, input: unknown): Promise<Reply> {
    const [service, method] = route.split('/');
    const encoded = Buffer.from(createMsgpackCodec().encode(input)).toString('base64');
    return this.ask(user, 'relay', { service: `scalebus.${service}`, method, input: encoded });
  }

  /** The list that gets the server-sent events of an address. */
  async follow(user: string, address: string): Promise<readonly string[]> {
    const answer = await this.#send(user, address, undefined);
    assert.ok('run' in answer);
    const texts: string[] = [];
    void answer.run((text) => texts.push(sentToText(text)) > 0, new CancelSource());
    await this.plant.pass(50);
    return texts;
  }

  #send(user: string, address: string, body: object | undefined): Promise<ConsoleResponse> {
    const [path, query] = address.split('?');
    const authorization = `Basic ${Buffer.from(`${user}:${key}`).toString('base64')}`;
    const request = {
      method: body === undefined ? 'GET' : 'POST',
      path: `/api/${must(path, 'a path')}`,
      query: new URLSearchParams(query),
      headers: { host: 'localhost', 'content-type': 'application/json', authorization, ...this.headers },
      from: '127.0.0.1',
      isSecure: false,
      body: textToBytes(body === undefined ? '' : JSON.stringify(body)),
      gone: new CancelSource(),
    };
    return this.loading(this.#app.respond(request));
  }
}

/** Starts a broker on each of these nodes, such as one that was restarted. */
export async function startBrokers(plant: Plant, ...nodes: readonly ClusterNode[]): Promise<void> {
  const listen = ['0.0.0.0:1883', { url: '0.0.0.0:1884', mountPoint: 'hall/' }];
  const logins = [{ kind: 'accounts' }, { kind: 'devices' }] as const;
  const starts = nodes.map((node) => createMqttBroker(node, { listen, logins, devices: true, slots: 4 }).start());
  await settleLoading(plant.simulator, Promise.all(starts));
}

/** Subscribes at QoS 1, and returns what has come. */
export async function subscribe(client: RawClient, ...filters: readonly string[]): Promise<string[]> {
  client.send({ cmd: 'subscribe', messageId: 1, subscriptions: filters.map((topic) => ({ topic, qos: 1 })) });
  await client.turn(100);
  return client.take();
}

/** Publishes at QoS 0. */
export async function publish(client: RawClient, topic: string, payload: string, retain = false): Promise<void> {
  client.send({ cmd: 'publish', topic, payload, qos: 0, dup: false, retain });
  await client.turn(100);
}
