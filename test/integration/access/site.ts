import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { hashSync } from 'bcryptjs';
import mqtt, { type IClientOptions, type MqttClient } from 'mqtt';
import type { Role } from '../../../src/cluster/access/options.ts';
import { must } from '../../../src/base/assert.ts';
import { readField } from '../../../src/base/errors.ts';
import {
  type BrokerAuthenticate,
  call,
  type ClusterNode,
  createConsole,
  createMqttBroker,
  defineService,
  loadDeviceProtocol,
  type MqttBroker,
  type NodeOptions,
} from '../../../src/index.ts';
import type { MqttListener } from '../../../src/features/broker/options.ts';
import type { MqttLogin } from '../../../src/features/broker/logins/login-options.ts';
import type { RsocketAccount } from '../../../src/cluster/link/link-options.ts';
import { createNodeIn } from '../../../src/node/create-node.ts';
import { createNodeEnvironment, createOptionSources } from '../../../src/node/node-environment.ts';
import { resolveNodeOptions } from '../../../src/node/options/node-options.ts';
import { Client, key } from '../console/console-fixture.ts';
import { eventually } from '../process-fixture.ts';
import { LimitedClock } from './limited-clock.ts';
import { dataKey } from '../../fixtures/data-key.ts';

/** The text of a file of the test certificates. */
export function pem(name: string): string {
  return readFileSync(`test/fixtures/tls/${name}.pem`, 'utf8');
}

/** The rules that a token, a service or a table gives a user. */
export const acl = [{ permission: 'allow', action: 'all', topic: 'boiler/${username}/#' }];

/** Tells a caller which user it is. */
export function serve(node: ClusterNode, name: string): void {
  const contract = defineService(name, { version: '1.0.0', methods: { who: call<unknown, string>() } });
  node.rpc.register(contract, { who: (_input, { headers }) => headers['scalebus-user'] ?? 'nobody' });
}

/** A node with every way in, on real sockets. */
export class Site {
  /** The topics of all events. */
  readonly published: string[] = [];
  readonly node: ClusterNode;
  /** What the hook says about the next RSocket client. */
  rsocketAnswer: RsocketAccount | undefined;
  /** That of all nodes. Their sockets and disks have the real one. */
  readonly #clock = new LimitedClock();
  readonly #folder = mkdtempSync(join(tmpdir(), 'ways-in-'));
  readonly #ends: (() => unknown)[] = [];
  readonly #users = new Set<string>();
  #open: { readonly broker: MqttBroker; readonly client: Client } | undefined;
  #count = 0;
  #secondsCount = 0;

  constructor() {
    this.node = this.createNode({
      name: 'hub',
      registry: true,
      authenticate: () => Promise.resolve(this.rsocketAnswer),
    });
  }

  /** How often `withinSecond` was used. */
  get secondsCount(): number {
    return this.#secondsCount;
  }

  get broker(): MqttBroker {
    return must(this.#open, 'a site that has started').broker;
  }

  get console(): Client {
    return must(this.#open, 'a site that has started').client;
  }

  async start(): Promise<void> {
    const { node } = this;
    await node.start();
    node.bus.subscribe('/**', ({ topic }) => void this.published.push(topic));
    node.bus.respond('/ask/*', () => 'answer');
    for (const name of ['own', 'other']) serve(node, name);
    for (const name of ['own', 'other']) await (await node.streams.define(name, {})).append(1);
    const broker = createMqttBroker(node, {
      listen: ['mqtt://127.0.0.1:0', 'ws://127.0.0.1:0/mqtt', this.#secureListener()],
      slots: 4,
      quotas: { messageBytesMax: 500 },
      devices: { protocol: await loadDeviceProtocol(['json', 'thingsboard']) },
      aclFile: this.file('acl', 'topic boiler/anybody/#\nuser admin\ntopic #\npattern boiler/%u/#'),
      logins: await this.#createLogins(),
      // Only in a common group could a client take the messages of another account.
      sharedGroups: { '*': ['*'] },
    });
    const opened = createConsole(node, { listen: '127.0.0.1:0', accounts: true });
    await Promise.all([broker.start(), opened.start()]);
    this.#open = { broker, client: new Client(opened.url) };
  }

  async stop(): Promise<void> {
    for (const end of this.#ends.splice(0).toReversed()) await end();
    rmSync(this.#folder, { recursive: true });
  }

  /** Runs a revocation and the checks of its effects. The nodes get one simulated second for them. */
  withinSecond(work: () => Promise<unknown>): Promise<void> {
    this.#secondsCount += 1;
    return this.#clock.allow(1000, work);
  }

  onEnd(end: () => unknown): void {
    this.#ends.push(end);
  }

  nextName(): string {
    return `v${(this.#count += 1)}`;
  }

  createNode(options: NodeOptions & { readonly name: string }): ClusterNode {
    const given: NodeOptions = {
      port: 0,
      seeds: [],
      logger: false,
      data: join(this.#folder, options.name),
      dataKey,
      ...options,
    };
    const resolved = resolveNodeOptions(given, createOptionSources());
    const clock = this.#clock;
    const node = createNodeIn({ ...createNodeEnvironment(given, resolved), clock, callClock: clock }, resolved);
    this.onEnd(() => node.stop());
    return node;
  }

  /** Writes a file, and returns its path. */
  file(name: string, text: string): string {
    const path = join(this.#folder, name);
    writeFileSync(path, text);
    return path;
  }

  /** Adds or changes an account, and waits until the node has it. */
  async putAccount(name: string, rights: Role & { readonly prefix?: string; readonly key?: string }): Promise<void> {
    const { access } = this.node.parts;
    const { count } = access.revocations;
    const text = JSON.stringify({ kind: 'account', name, key, ...rights });
    await this.node.resources.apply([{ file: 'account.yaml', text }]);
    await eventually('the account counts', () => access.revocations.count > count);
  }

  async deleteAccount(name: string): Promise<void> {
    await this.node.resources.delete([`account/${name}`]);
  }

  async setInPasswordFile(user: string, isKnown: boolean): Promise<void> {
    if (isKnown) this.#users.add(user);
    else this.#users.delete(user);
    this.file('passwords', [...this.#users].map((name) => `${name}:${hash}`).join('\n'));
    await this.broker.reload();
  }

  async connect(options: IClientOptions, url = this.broker.urls[0] ?? ''): Promise<MqttClient> {
    const usual = { reconnectPeriod: 0, protocolVersion: 5, ...(options.username && { password: key }) } as const;
    const client = await mqtt.connectAsync(url, { ...usual, ...options }, false);
    this.onEnd(() => client.endAsync(true));
    return client;
  }

  #secureListener(): MqttListener {
    const tls = { cert: pem('node-a'), key: pem('node-a-key'), ca: pem('cluster-ca'), mutual: true };
    return { url: 'mqtts://127.0.0.1:0', tls };
  }

  /** The end of a user name says which login knows it. */
  async #createLogins(): Promise<MqttLogin[]> {
    const service = createServer((request, response) => {
      void json(request).then((body) => {
        const isKnown = String(readField(body, 'username')).endsWith('-http');
        return response.end(JSON.stringify(isKnown ? { result: 'allow', acl } : { result: 'ignore' }));
      });
    }).listen(0, '127.0.0.1');
    this.onEnd(() => service.close().closeAllConnections());
    await once(service, 'listening');
    const row = { password_hash: createHash('sha256').update(key).digest('hex') };
    const database = (sql: string, [user = '']: readonly string[]): readonly unknown[] => {
      if (!user.endsWith('-sql')) return [];
      return sql.startsWith('users') ? [row] : acl;
    };
    return [
      { kind: 'certificate' },
      { kind: 'anonymous' },
      { kind: 'accounts' },
      { kind: 'devices' },
      { kind: 'jetlinks' },
      { kind: 'thingsboard' },
      { kind: 'device-tokens' },
      { kind: 'password-file', file: this.file('passwords', '') },
      { kind: 'jwt', secret: jwtSecret },
      { kind: 'sql', database, query: 'users ${username}', aclQuery: 'rules ${username}' },
      hook,
      { kind: 'http', url: `http://127.0.0.1:${(service.address() as AddressInfo).port}` },
    ];
  }
}

/** Signs the tokens of the login `jwt`. */
export const jwtSecret = 'a secret for tokens, with 32 bytes or more';

const hash = hashSync(key, 4);

const hook: BrokerAuthenticate = ({ user = '' }) => {
  if (user === 'admin') return { kind: 'admitted' };
  if (!user.endsWith('-hook')) return { kind: 'next' };
  const isOwn = (topic: string): boolean => topic.startsWith(`boiler/${user}/`);
  return { kind: 'admitted', mayPublish: isOwn, maySubscribe: isOwn, mayRead: isOwn };
};
