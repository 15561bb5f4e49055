import { type Address, addressToText } from '../../../base/address.ts';
import { assert, must } from '../../../base/assert.ts';
import type { Clock } from '../../../base/clock.ts';
import { LimitedLog } from '../../../base/limited-log.ts';
import type { Logger } from '../../../base/logger.ts';
import { waitFor } from '../../../base/time/waiting.ts';
import type { Connection, Connections, ConnectionServer } from '../../../io/transport/connections.ts';
import { ConnectQueue } from './connect-queue.ts';
import { MqttChannel } from './mqtt-channel.ts';
import { createMqttCounters, type MqttCounters, reportConnectTimeout } from './mqtt-counters.ts';
import { type MqttOptions, type ResolvedMqttOptions, resolveMqttOptions } from './mqtt-options.ts';
import { PacketPort } from './packet-port.ts';
import type { PacketOwner } from '../../../io/mqtt/packet-owner.ts';
import type { Metrics } from '../../../io/metrics/api.ts';
import { type UnauthenticatedConnection, UnauthenticatedLimit } from '../../../io/transport/unauthenticated-limit.ts';

export interface MqttDeps {
  readonly connections: Pick<Connections, 'listen'>;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics?: Metrics;
  /** URL scheme of the transport that `connections` provides. @defaultValue 'mqtt' */
  readonly scheme?: string;
}

/**
 * One MQTT listener. It accepts connections, limits their number, time and memory, and passes their packets to its
 * _owner_, the broker.
 *
 * At most `connectingMax` connections are normally in their CONNECT phase, and further ones wait unread in a queue.
 * Each connection that begins gets an `MqttChannel`, which frames its bytes into packets, and a `PacketPort`, through
 * which the owner uses it.
 */
export class MqttServer {
  readonly counters: MqttCounters = createMqttCounters();
  readonly #log: LimitedLog;
  readonly #deps: MqttDeps;
  readonly #options: ResolvedMqttOptions;
  readonly #channels = new Set<MqttChannel>();
  readonly #queue: ConnectQueue;
  /** Limits the number and memory of the connections that are not admitted yet. */
  readonly #preAuthLimit: UnauthenticatedLimit;
  /** The entries in `#preAuthLimit` of the connections that have no channel yet. */
  readonly #preAuthEntries = new WeakMap<Connection, UnauthenticatedConnection>();
  /** Number of connections in their CONNECT phase. Further ones wait in `#queue`. */
  #connecting = 0;
  #server: ConnectionServer | undefined;
  #owner: PacketOwner | undefined;
  #stopping: Promise<void> | undefined;
  /** Set while `stop` waits for the last channel to close. */
  #onEmpty: (() => void) | undefined;

  /** Throws `invalid-options` or `insecure-address`. */
  constructor(deps: MqttDeps, options: MqttOptions) {
    this.#deps = deps;
    this.#options = resolveMqttOptions(options);
    this.#log = new LimitedLog(deps.logger, deps.clock);
    this.#queue = new ConnectQueue(deps.clock, this.#options.connectTimeoutMs, (connection) => {
      reportConnectTimeout({ counters: this.counters, log: this.#log, remote: connection.remote });
      this.#discard(connection);
    });
    const { connectingMax, connectBytesMax } = this.#options;
    const limits = { connectionsMax: connectingMax * (1 + queueFactor), extraBytesMax: 2 * connectBytesMax };
    this.#preAuthLimit = new UnauthenticatedLimit(deps, { port: 'mqtt', ...limits });
  }

  get local(): Address {
    return this.#server?.local ?? this.#options.listen;
  }

  /** Starts to listen. Rejects with `address-in-use` or `unavailable`. */
  async servePackets(owner: PacketOwner): Promise<void> {
    assert(this.#owner === undefined, 'a listener that was not started before');
    this.#owner = owner;
    const { connections, logger } = this.#deps;
    const server = await connections.listen(this.#options.listen, (connection) => this.#onConnection(connection));
    this.#server = server;
    // `stop` may have been called while the listener was starting.
    if (this.#stopping !== undefined) {
      await server.close();
      return;
    }
    logger.info('mqtt listens', { address: addressToText(server.local) });
  }

  /**
   * Stops accepting connections, and drops the queued ones. Connections that have left the queue stay open. Idempotent.
   */
  async closePort(): Promise<void> {
    await this.#server?.close();
    for (let waiting = this.#queue.take(); waiting !== undefined; waiting = this.#queue.take()) {
      this.#discard(waiting);
    }
  }

  stop(): Promise<void> {
    this.#stopping ??= this.#stop();
    return this.#stopping;
  }

  async #stop(): Promise<void> {
    await this.closePort();
    // Connections that have no CONNACK yet are closed without a reason code.
    for (const channel of this.#channels) channel.end();
    if (this.#channels.size === 0) return;
    await waitFor(this.#deps.clock, this.#options.stopTimeoutMs, (done) => void (this.#onEmpty = done));
    for (const channel of this.#channels) channel.destroy();
  }

  #onConnection(connection: Connection): void {
    const { clientsMax, connectingMax } = this.#options;
    const { remote, countBytes } = connection;
    const isFull = this.#channels.size + this.#queue.size >= clientsMax;
    // At the limit, an unauthenticated connection of another address may be dropped to make space.
    const hasCapacity = this.#stopping === undefined && (!isFull || this.#preAuthLimit.makeSpace(remote));
    // If `connectingMax` is reached, but another address has far more unauthenticated connections than this one, this
    // connection begins anyway. Otherwise one host could keep all others waiting.
    const maySkipQueue = this.#connecting >= connectingMax && this.#preAuthLimit.isOutnumbered(remote);
    const drop = (): void => this.#evict(connection);
    const preAuthEntry = hasCapacity ? this.#preAuthLimit.enter({ remote, drop, countBytes }) : undefined;
    if (preAuthEntry === undefined) {
      this.counters.overLimit += 1;
      const limits = { clientsMax, connectingMax };
      if (this.#stopping === undefined) {
        this.#log.warn('an MQTT connection was closed, because there are too many', limits);
      }
      this.#discard(connection);
      return;
    }
    this.#preAuthEntries.set(connection, preAuthEntry);
    if (this.#connecting < connectingMax || maySkipQueue) this.#begin(connection);
    else this.#queue.add(connection);
  }

  /** Closes an unauthenticated connection for which `#preAuthLimit` no longer has space. */
  #evict(connection: Connection): void {
    this.counters.overLimit += 1;
    if (this.#queue.delete(connection)) this.#discard(connection);
    else connection.destroy();
  }

  /** Closes a connection that has no handlers yet. */
  #discard(connection: Connection): void {
    this.#preAuthEntries.get(connection)?.leave();
    connection.listen({ onBytes: () => undefined, onDrain: () => undefined, onClosed: () => undefined });
    connection.destroy();
  }

  #begin(connection: Connection): void {
    const { clock } = this.#deps;
    const { connectBytesMax, bufferedBytesMax } = this.#options;
    const preAuthEntry = must(this.#preAuthEntries.get(connection), 'a place for each new connection');
    this.#preAuthEntries.delete(connection);
    const parts = { connection, clock, bufferedBytesMax, onGone: this.#onChannelClosed };
    const channel = new MqttChannel(parts, connectBytesMax, preAuthEntry);
    this.#channels.add(channel);
    this.#connecting += 1;
    this.counters.accepted += 1;
    this.counters.connections += 1;
    channel.open(this.#createPort(channel, connection));
  }

  #createPort(channel: MqttChannel, { remote, certificate }: Connection): PacketPort {
    const owner = this.#owner;
    assert(owner !== undefined, 'an owner for the packets of a started listener');
    const { connectTimeoutMs: timeoutMs, packetBytesMax, bufferedBytesMax } = this.#options;
    return new PacketPort({
      scheme: this.#deps.scheme ?? 'mqtt',
      channel,
      clock: this.#deps.clock,
      counters: this.counters,
      log: this.#log,
      remote,
      certificate,
      owner,
      timeoutMs,
      packetBytesMax,
      bufferedBytesMax,
      onHandshakeEnded: this.#onHandshakeEnded,
    });
  }

  /** Called when a client is admitted or has disconnected, so that the next queued connection can start. */
  readonly #onHandshakeEnded = (): void => {
    this.#connecting -= 1;
    const next = this.#connecting < this.#options.connectingMax ? this.#queue.take() : undefined;
    if (next !== undefined) this.#begin(next);
  };

  readonly #onChannelClosed = (channel: MqttChannel): void => {
    this.#channels.delete(channel);
    this.counters.connections = this.#channels.size;
    if (this.#channels.size === 0) this.#onEmpty?.();
  };
}

/** Number of connections that may be queued for each one in its CONNECT phase. Each needs a little memory. */
const queueFactor = 4;
