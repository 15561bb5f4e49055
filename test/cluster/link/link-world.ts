import assert from 'node:assert/strict';
import { createHmac, timingSafeEqual } from 'node:crypto';
import { type Address, addressToText } from '../../../src/base/address.ts';
import type { Clock } from '../../../src/base/clock.ts';
import { type LogFields, type Logger, silentLogger } from '../../../src/base/logger.ts';
import { type Random, SeededRandom } from '../../../src/base/random.ts';
import type { Connection, Connections } from '../../../src/io/transport/connections.ts';
import type { Secrets } from '../../../src/base/secrets.ts';
import type { LinkEvent } from '../../../src/cluster/link/api.ts';
import type { EngineFactory } from '../../../src/cluster/link/link-engine.ts';
import { LinkManager } from '../../../src/cluster/link/link-manager.ts';
import { type GivenLinkOptions, resolveLinkOptions } from '../../../src/cluster/link/link-options.ts';
import { MemoryNetwork } from '../../../src/io/transport/memory-network.ts';
import { UnreadBytes } from '../../../src/io/transport/unread-bytes.ts';
import { MemoryMembership, memoryMember } from '../../testing/memory-membership.ts';
import { Simulator } from '../../../src/testing/simulator.ts';
import { CountedMetrics } from '../../testing/counted-metrics.ts';
import { GuessLimit } from '../../../src/cluster/access/guess-limit.ts';

/** Real HMAC, seeded nonces. */
export class TestSecrets implements Secrets {
  readonly #random: Random;

  constructor(random: Random) {
    this.#random = random;
  }

  randomBytes(length: number): Uint8Array {
    return Uint8Array.from({ length }, () => this.#random.below(256));
  }

  hmac(key: Uint8Array, message: Uint8Array): Uint8Array {
    return createHmac('sha256', key).update(message).digest();
  }

  isEqual(left: Uint8Array, right: Uint8Array): boolean {
    return left.length === right.length && timingSafeEqual(left, right);
  }
}

/** Connections that keep a list of what they dialed, so that a test can break it. */
export class TappedConnections implements Connections {
  readonly #inner: Connections;
  readonly dialed: Connection[] = [];
  /** Dials fail while it is set. */
  isCut = false;
  /** The calls of `reserveReadTime`, on dialed and accepted connections. */
  reservedCount = 0;

  constructor(inner: Connections) {
    this.#inner = inner;
  }

  get tls(): Connections['tls'] {
    return this.#inner.tls;
  }

  get encrypt(): Connections['encrypt'] {
    const { encrypt } = this.#inner;
    return (
      encrypt &&
      ((plain, psk, isClient) => {
        const connection = encrypt(plain, psk, isClient);
        if (isClient) this.dialed.push(connection);
        return connection;
      })
    );
  }

  listen: Connections['listen'] = (local, accept) =>
    this.#inner.listen(local, (connection) => accept(this.#tap(connection)));

  dial: Connections['dial'] = async (to, options) => {
    const connection = await this.#inner.dial(this.isCut ? { ...to, port: 9 } : to, options);
    this.dialed.push(connection);
    return this.#tap(connection);
  };

  #tap(connection: Connection): Connection {
    return Object.assign(connection, { reserveReadTime: () => void (this.reservedCount += 1) });
  }
}

/** One node's links with everything that they need. */
export interface LinkNode {
  readonly name: string;
  readonly address: Address;
  readonly links: LinkManager;
  readonly membership: MemoryMembership;
  readonly metrics: CountedMetrics;
  readonly connections: TappedConnections;
  readonly events: string[];
}

/** The parts of a node. */
export interface NodeParts {
  readonly name: string;
  readonly epoch?: number;
  readonly address: Address;
  readonly clock: Clock;
  readonly connections: Connections;
  readonly options?: GivenLinkOptions;
  readonly logger?: Logger;
  readonly createEngine?: EngineFactory;
  readonly unread?: UnreadBytes;
}

/** Creates and starts a node's links. */
export function makeNode(parts: NodeParts): LinkNode {
  const { name, epoch = 1, address, clock } = parts;
  const random = new SeededRandom(name.length * 7919 + name.charCodeAt(name.length - 1) + epoch);
  const metrics = new CountedMetrics();
  const connections = new TappedConnections(parts.connections);
  const self = { name, epoch, address: addressToText(address) };
  const membership = new MemoryMembership({ name, epoch }, self.address);
  const links = new LinkManager(
    {
      self,
      clock,
      random,
      secrets: new TestSecrets(random.fork('secrets')),
      connections,
      membership,
      guesses: new GuessLimit({ clock, random, logger: silentLogger, metrics }),
      logger: parts.logger ?? silentLogger,
      metrics,
      unread: parts.unread,
      ...(parts.createEngine === undefined ? {} : { createEngine: parts.createEngine }),
    },
    resolveLinkOptions(parts.options),
  );
  const events: string[] = [];
  links.listen((event) => events.push(describe(event)));
  links.start();
  return { name, address, links, membership, metrics, connections, events };
}

/** Adds each of two nodes to the members of the other. */
export function introduce(left: LinkNode, right: LinkNode): void {
  left.membership.update('joined', memoryMember(right.links.self, right.links.self.address));
  right.membership.update('joined', memoryMember(left.links.self, left.links.self.address));
}

/** Nodes on one simulated network. */
export class LinkWorld {
  readonly simulator: Simulator;
  readonly network: MemoryNetwork;
  readonly nodes: LinkNode[] = [];
  /** What the nodes logged as `warn`: node, text, and the node that it is about. */
  readonly warnings: string[] = [];
  /** For the nodes that are added next. */
  unread = new UnreadBytes(Infinity);

  constructor(seed = 1) {
    this.simulator = new Simulator({ seed });
    this.network = new MemoryNetwork({ clock: this.simulator, lingerMs: 300 });
  }

  async add(name: string, options: GivenLinkOptions = {}, epoch = 1): Promise<LinkNode> {
    const address = { host: `10.0.0.${this.nodes.length + 1}`, port: 7000 };
    const { connections } = this.network.host(address.host);
    const clock = this.simulator;
    const warn = (text: string, fields: LogFields = {}): void => {
      const { node: other } = fields;
      const subject = typeof other === 'string' ? ` ${other}` : '';
      this.warnings.push(`${name}: ${text.replace(/[:,].*/, '')}${subject}`);
    };
    const logger = { ...silentLogger, warn };
    const node = makeNode({ name, epoch, address, clock, connections, options, logger, unread: this.unread });
    await this.simulator.settle(
      node.connections.listen(address, (connection) => node.links.accept(connection)),
      1000,
    );
    this.nodes.push(node);
    return node;
  }

  /** Runs until the condition holds, at most a simulated minute. */
  async until(condition: () => boolean): Promise<void> {
    const isMet = await this.simulator.runUntil(condition, 60_000);
    assert.ok(isMet, `within a minute: ${String(condition)}`);
  }

  run(durationMs: number): Promise<number> {
    return this.simulator.runAsync(durationMs);
  }

  async stop(): Promise<void> {
    for (const node of this.nodes) await this.simulator.settle(node.links.stop(0), 10_000);
  }
}

function describe(event: LinkEvent): string {
  const { peer } = event.link;
  return event.kind === 'up' ? `up ${peer.name}@${peer.epoch}` : `down ${peer.name}@${peer.epoch} ${event.reason}`;
}
