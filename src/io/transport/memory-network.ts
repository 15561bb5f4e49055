import { type Address, addressToText } from '../../base/address.ts';
import { after, type Clock } from '../../base/clock.ts';
import type { Connection, Connections, ConnectionServer, DialOptions } from './connections.ts';
import type { Datagrams, DatagramSocket } from './datagrams.ts';
import { type Fabric, MemoryConnection } from './memory-connection.ts';
import { type DatagramTarget, MemorySocket } from './memory-socket.ts';
import type { NetworkConditions } from './network-conditions.ts';
import { lingerDefaultMs, receiveBufferBytes } from './transport-defaults.ts';
import { bindError, dialError, targetToText } from './transport-errors.ts';

/** Options of an in-memory network. */
export interface MemoryNetworkOptions {
  /** The clock that times the network's delays. */
  readonly clock: Clock;
  /** Simulated faults and delays. If omitted, everything arrives in the next turn. */
  readonly conditions?: NetworkConditions;
  /** How long an ended connection waits for the other side. @defaultValue 5000 */
  readonly lingerMs?: number;
}

/** One host of the network, on which sockets can be opened. */
export interface MemoryHost {
  /** The host's only address, for `Address.host`. */
  readonly name: string;
  readonly datagrams: Datagrams;
  readonly connections: Connections;
}

/**
 * A network of hosts in memory, for tests, simulations and several nodes in one process. A host can bind its own name,
 * a wildcard address, or any path as a Unix socket. Connections to hosts that were never created are refused.
 */
export class MemoryNetwork {
  readonly #fabric: Fabric;
  readonly #hostTable = new HostTable();

  constructor(options: MemoryNetworkOptions) {
    this.#fabric = {
      clock: options.clock,
      conditions: options.conditions,
      lingerMs: options.lingerMs ?? lingerDefaultMs,
      receiveBuffer: new Uint8Array(receiveBufferBytes),
    };
  }

  /** Returns the host of this name, the same object each time. */
  host(name: string): MemoryHost {
    const existing = this.#hostTable.find(name);
    if (existing !== undefined) return existing;
    const host = new Host(name, this.#fabric, this.#hostTable);
    this.#hostTable.add(host);
    return host;
  }

  /**
   * Crashes all processes of a host: none of their handlers is called again, and new ones can bind the same addresses.
   * `reset`: the host's operating system resets their connections. `silent`: peers are not notified; the network
   * conditions should cut the host off too.
   */
  crash(name: string, how: 'reset' | 'silent'): void {
    this.#hostTable.find(name)?.crash(how);
  }
}

/**
 * Finds hosts by name and address. The whole network shares one cache of parsed addresses, because one per socket would
 * use far more memory.
 */
class HostTable {
  readonly #hosts = new Map<string, Host>();
  readonly #targets = new Map<string, Target>();

  find(name: string): Host | undefined {
    return this.#hosts.get(name);
  }

  add(host: Host): void {
    this.#hosts.set(host.name, host);
  }

  /** Parses `host:port`. An invalid address yields a target without a socket. */
  target(to: string): Target {
    const cached = this.#targets.get(to);
    if (cached !== undefined) return cached;
    const colon = to.lastIndexOf(':');
    const host = to.startsWith('[') ? to.slice(1, colon - 1) : to.slice(0, colon);
    const target = new Target(this, host, Number(to.slice(colon + 1)));
    // Bound the cache: addresses come from gossip, so their number is unlimited.
    if (this.#targets.size >= targetsMax) this.#targets.clear();
    this.#targets.set(to, target);
    return target;
  }
}

class Target implements DatagramTarget {
  readonly host: string;
  readonly #port: number;
  readonly #hostTable: HostTable;
  #found: Host | undefined;

  constructor(hostTable: HostTable, host: string, port: number) {
    this.#hostTable = hostTable;
    this.host = host;
    this.#port = port;
  }

  findSocket(): MemorySocket | undefined {
    // A host may be created after the first datagram to it, and is never removed.
    this.#found ??= this.#hostTable.find(this.host);
    return this.#found?.findSocket(this.#port);
  }
}

class Host implements MemoryHost, Datagrams, Connections {
  readonly name: string;
  readonly #fabric: Fabric;
  readonly #hostTable: HostTable;
  readonly #sockets = new Map<number, MemorySocket>();
  readonly #servers = new Map<string, MemoryServer>();
  readonly #connections = new Set<MemoryConnection>();
  #nextPort = firstFreePort;

  constructor(name: string, fabric: Fabric, hostTable: HostTable) {
    this.name = name;
    this.#fabric = fabric;
    this.#hostTable = hostTable;
  }

  get datagrams(): Datagrams {
    return this;
  }

  get connections(): Connections {
    return this;
  }

  async bind(local: Address): Promise<DatagramSocket> {
    this.#checkLocal(local);
    const port = local.port === 0 ? this.#findFreePort((one) => this.#sockets.has(one)) : local.port;
    if (this.#sockets.has(port)) throw bindError(local, addressInUseError());
    const socket = new MemorySocket(this.#fabric, {
      host: this.name,
      local: { host: local.host, port },
      target: (to) => this.#hostTable.target(to),
      forget: () => this.#sockets.delete(port),
    });
    this.#sockets.set(port, socket);
    return socket;
  }

  async listen(local: Address, accept: (connection: Connection) => void): Promise<ConnectionServer> {
    const isPath = local.host.startsWith('/');
    if (!isPath) this.#checkLocal(local);
    const isTaken = (one: number): boolean => this.#servers.has(String(one));
    const port = local.port === 0 && !isPath ? this.#findFreePort(isTaken) : local.port;
    const key = isPath ? local.host : String(port);
    if (this.#servers.has(key)) throw bindError(local, addressInUseError());
    const server: MemoryServer = {
      local: { host: local.host, port },
      accept,
      close: async () => {
        if (this.#servers.get(key) === server) this.#servers.delete(key);
      },
    };
    this.#servers.set(key, server);
    return server;
  }

  /** Simulates the TCP handshake: one packet to the peer, and its response. A path is a Unix socket on this host. */
  dial(to: Address, options: DialOptions): Promise<Connection> {
    return new Promise((resolve, reject) => {
      const { clock, conditions } = this.#fabric;
      const peerHost = to.host.startsWith('/') ? this.name : to.host;
      let isPending = true;
      const finishOnce = (run: () => void): void => {
        if (!isPending) return;
        isPending = false;
        cancelTimeout();
        run();
      };
      const cancelTimeout = clock.setTimer(after(clock.now(), options.timeoutMs), () =>
        this.#runOnHost(this.name, () => finishOnce(() => reject(dialError(to, 'silent')))),
      );
      // With `silence`, the request is lost and the dial times out.
      const outcome = conditions?.dialFate(this.name, peerHost) ?? 'open';
      if (outcome === 'silence') return;
      const respond = (run: () => void): void =>
        this.#sendHandshake(
          peerHost,
          this.name,
          () => this.#runOnHost(this.name, run),
          () => isPending,
        );
      this.#sendHandshake(
        this.name,
        peerHost,
        () => {
          const dialerSide = this.#connect(to, peerHost, outcome);
          if (dialerSide === undefined) respond(() => finishOnce(() => reject(dialError(to, 'refused'))));
          // If the dial has timed out meanwhile, reset the connection, so that the other side does not keep it open.
          else respond(() => (isPending ? finishOnce(() => resolve(dialerSide)) : dialerSide.destroy()));
        },
        () => isPending,
      );
    });
  }

  findSocket(port: number): MemorySocket | undefined {
    return this.#sockets.get(port);
  }

  findServer(key: string): MemoryServer | undefined {
    return this.#servers.get(key);
  }

  crash(how: 'reset' | 'silent'): void {
    for (const socket of this.#sockets.values()) socket.crash();
    this.#sockets.clear();
    this.#servers.clear();
    for (const connection of this.#connections) connection.crash(how);
    this.#connections.clear();
  }

  /**
   * Handles a connection request as the remote operating system would, without involving its processes. Returns the
   * dialer's side, or `undefined` if refused.
   */
  #connect(to: Address, peerHost: string, outcome: string): MemoryConnection | undefined {
    const other = this.#hostTable.find(peerHost);
    const server = other?.findServer(to.host.startsWith('/') ? to.host : String(to.port));
    // A middlebox accepts the connection but forwards nothing, so this side gets no peer.
    if (outcome === 'swallow') return this.#newConnection(peerHost, targetToText(to));
    if (outcome === 'refuse' || other === undefined || server === undefined) return undefined;
    const dialerSide = this.#newConnection(peerHost, targetToText(to));
    const from = addressToText({ host: this.name, port: this.#findFreePort(() => false) });
    const accepted = other.#newConnection(this.name, from);
    MemoryConnection.join(dialerSide, accepted);
    this.#runOnHost(peerHost, () => server.accept(accepted));
    return dialerSide;
  }

  #newConnection(peerHost: string, remote: string): MemoryConnection {
    const connection = new MemoryConnection(this.#fabric, {
      host: this.name,
      peerHost,
      remote,
      forget: (one) => this.#connections.delete(one),
    });
    this.#connections.add(connection);
    return connection;
  }

  /** Calls `run` when the host can process it. The simulated conditions may have paused the host. */
  #runOnHost(host: string, run: () => void): void {
    const { conditions } = this.#fabric;
    if (conditions === undefined) run();
    else conditions.arrive(host, 'stream', run);
  }

  /**
   * Sends one packet of the handshake, retransmitting with backoff until it gets through or `isPending` returns false.
   */
  #sendHandshake(from: string, to: string, run: () => void, isPending: () => boolean): void {
    const { clock, conditions } = this.#fabric;
    if (conditions === undefined) {
      clock.afterTurn(run);
      return;
    }
    let waitMs = handshakeRetryMs;
    const attempt = (): void => {
      if (!isPending()) return;
      const delayMs = conditions.streamDelayMs(from, to);
      clock.setTimer(after(clock.now(), delayMs ?? waitMs), delayMs === undefined ? attempt : run);
      waitMs *= 2;
    };
    attempt();
  }

  #checkLocal(local: Address): void {
    if (local.host === this.name || wildcards.has(local.host)) return;
    throw bindError(local, `host ${this.name} has no such address`);
  }

  #findFreePort(isTaken: (port: number) => boolean): number {
    for (let tries = firstFreePort; tries <= 65_535; tries += 1) {
      const port = this.#nextPort;
      this.#nextPort = port === 65_535 ? firstFreePort : port + 1;
      if (!isTaken(port)) return port;
    }
    throw bindError({ host: this.name, port: 0 }, 'no free port is left');
  }
}

interface MemoryServer extends ConnectionServer {
  readonly accept: (connection: Connection) => void;
}

/** Maximum number of parsed addresses that a network caches. */
const targetsMax = 65_536;

/** Start of the dynamic ports (RFC 6335). */
const firstFreePort = 49_152;

/** TCP's initial retransmission timeout for a SYN (RFC 6298). */
const handshakeRetryMs = 1000;

const wildcards: ReadonlySet<string> = new Set(['0.0.0.0', '::', '']);

function addressInUseError(): Error {
  return Object.assign(new Error('address already in use'), { code: 'EADDRINUSE' });
}
