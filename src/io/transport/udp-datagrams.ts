import { createSocket, type RemoteInfo, type Socket } from 'node:dgram';
import { isIP, isIPv4, isIPv6 } from 'node:net';
import { type Address, findAddress } from '../../base/address.ts';
import { assert } from '../../base/assert.ts';
import type { Clock } from '../../base/clock.ts';
import { WarningLog } from '../../base/warning-log.ts';
import { datagramBytesMax } from '../../base/limits.ts';
import { type Logger, silentLogger } from '../../base/logger.ts';
import type { DatagramHandler, Datagrams, DatagramSocket } from './datagrams.ts';
import type { HostResolver } from './host-resolver.ts';
import { NameCache, type NameCacheDeps } from './name-cache.ts';
import type { Counter, Metrics } from '../metrics/api.ts';
import { noMetrics } from '../metrics/no-metrics.ts';
import { bindError, findSystemCode } from './transport-errors.ts';
import { transportMetrics } from './transport-metrics.ts';

/**
 * Size of the kernel's receive buffer, which holds datagrams while the event loop is blocked. The system may grant less
 * (Linux: `net.core.rmem_max`). On Linux each small datagram occupies about 800 bytes of it.
 */
const systemBufferBytes = 1_048_576;

export interface UdpDatagramsOptions {
  readonly metrics?: Metrics;
  /** Gets a warning when datagrams cannot be sent, at most once a minute for each reason. @defaultValue none */
  readonly logger?: Logger;
  /** Message of the warning about a failed send. @defaultValue one about gossip */
  readonly sendFailedText?: string;
  readonly clock: Clock;
  /** Resolves host names. @defaultValue none, so that a name cannot be bound, and datagrams to one are dropped */
  readonly resolver?: Pick<HostResolver, 'resolveHost'>;
}

/**
 * Datagrams over UDP, IPv4 and IPv6; a socket bound to `::` takes both. A host name is bound at its first address, as
 * with TCP. A datagram that cannot be sent is counted and dropped.
 */
export class UdpDatagrams implements Datagrams {
  readonly #deps: SocketDeps;

  constructor(options: UdpDatagramsOptions) {
    const { clock, resolver, logger = silentLogger } = options;
    const counter = transportMetrics.sendFailed.in(options.metrics ?? noMetrics);
    const failures = { counter, text: options.sendFailedText ?? sendFailedText, log: new WarningLog(clock, logger) };
    this.#deps = { clock, logger, resolver, failures };
  }

  async bind(local: Address): Promise<DatagramSocket> {
    const host = await this.#findIp(local);
    return new Promise((resolve, reject) => {
      // Node.js would truncate a larger port to 16 bits.
      if (!(isIPv4(host) || isIPv6(host)) || local.port < 0 || local.port > 65_535) {
        reject(bindError(local, 'a UDP socket needs an IP address and a port up to 65535'));
        return;
      }
      const type = isIPv4(host) ? 'udp4' : 'udp6';
      const socket = createSocket({ type, lookup: skipLookup });
      const fail = (cause: unknown): void => {
        socket.close();
        reject(bindError(local, cause));
      };
      socket.once('error', fail);
      const bound = (): void => {
        socket.off('error', fail);
        growReceiveBuffer(socket, systemBufferBytes);
        resolve(new UdpSocket(socket, { host: local.host, port: socket.address().port }, this.#deps));
      };
      // Exclusive, so that two workers of one Node.js cluster do not share a port by accident.
      try {
        socket.bind({ address: host, port: local.port, exclusive: true }, bound);
      } catch (cause) {
        fail(cause);
      }
    });
  }

  async #findIp(local: Address): Promise<string> {
    const { host } = local;
    const { resolver } = this.#deps;
    if (host === 'localhost') return '127.0.0.1';
    if (resolver === undefined || host === '' || isIP(host) !== 0) return host;
    try {
      return (await resolver.resolveHost(host))[0] ?? host;
    } catch (cause) {
      throw bindError(local, cause);
    }
  }
}

interface SendFailures {
  readonly counter: Counter;
  readonly text: string;
  readonly log: WarningLog;
}

interface SocketDeps extends Pick<NameCacheDeps, 'clock' | 'logger'> {
  readonly resolver: NameCacheDeps['resolver'] | undefined;
  readonly failures: SendFailures;
}

class UdpSocket implements DatagramSocket {
  readonly local: Address;
  readonly #socket: Socket;
  readonly #failures: SendFailures;
  readonly #clock: Clock;
  /** DNS cache for destinations given by host name. Undefined without a resolver. */
  readonly #dnsCache: NameCache | undefined;
  readonly #isIPv6: boolean;
  /** Cache of parsed destination addresses. */
  readonly #targets = new Map<string, Target | undefined>();
  /** Recent senders, by IP address. */
  readonly #senders = new Map<string, Sender>();
  #handle: DatagramHandler | undefined;
  #closing: Promise<void> | undefined;

  constructor(socket: Socket, local: Address, { clock, logger, resolver, failures }: SocketDeps) {
    this.#socket = socket;
    this.local = local;
    this.#failures = failures;
    const bound = socket.address().address;
    this.#isIPv6 = isIPv6(bound);
    this.#clock = clock;
    // An IPv6 socket reaches IPv4 addresses only if it is bound to the wildcard `::`.
    const canReach = (host: string): boolean => (isIPv4(host) ? !this.#isIPv6 || bound === '::' : this.#isIPv6);
    this.#dnsCache = resolver && new NameCache({ clock, logger, resolver, canReach });
    socket.on('error', (cause) => this.#onFailed(cause));
    socket.on('message', this.#onMessage);
  }

  send(to: string, bytes: Uint8Array): void {
    assert(bytes.length <= datagramBytesMax, `at most ${datagramBytesMax} bytes, not ${bytes.length}`);
    if (this.#closing !== undefined) return;
    const target = this.#findTarget(to);
    if (target === undefined) {
      this.#failures.counter.add();
      return;
    }
    // Copy the bytes, because Node.js holds on to them while the kernel's send buffer is full.
    const copy = Buffer.from(bytes);
    if (target.names === undefined) this.#socket.send(copy, target.port, target.host, this.#onSent);
    else this.#sendToName(target.names, target, copy);
  }

  /**
   * Sends to the cached addresses of a host name without delay. If a lookup then finds new addresses, the datagram is
   * sent to those too.
   */
  #sendToName(dnsCache: NameCache, { host: name, port }: Target, bytes: Buffer): void {
    const sendTo = (hosts: readonly string[]): void => {
      for (const host of this.#chooseHosts(hosts, port)) this.#socket.send(bytes, port, host, this.#onSent);
    };
    const cached = dnsCache.find(name);
    sendTo(cached);
    const isWaiting = dnsCache.wait(name, (found) => {
      if (found.length === 0) this.#failures.counter.add();
      sendTo(found.filter((host) => !cached.includes(host)));
    });
    // No address is cached and no lookup can be waited for, so the datagram is dropped.
    if (cached.length === 0 && !isWaiting) this.#failures.counter.add();
  }

  /**
   * Chooses among the addresses of a host name. UDP does not reveal which one works, so all are used, unless a datagram
   * recently arrived from one of them.
   */
  #chooseHosts(addresses: readonly string[], port: number): readonly string[] {
    const hosts = addresses.map((address) => this.#toSocketFamily(address));
    if (hosts.length < 2) return hosts;
    const since = this.#clock.now() - reachableMs;
    const recent = hosts.find((host) => {
      const origin = this.#senders.get(host);
      return origin?.port === port && origin.lastSeenAt > since;
    });
    return recent === undefined ? hosts : [recent];
  }

  /** An IPv6 socket must address an IPv4 host by its IPv4-mapped form. */
  #toSocketFamily(host: string): string {
    return this.#isIPv6 && isIPv4(host) ? `${mappedPrefix}${host}` : host;
  }

  /** Whether `address`, which may have a host name, currently resolves to the sender `origin`. */
  leadsTo(address: string, origin: string): boolean {
    const [target, sender] = [this.#findTarget(address), this.#findTarget(origin)];
    if (target === undefined || target.port !== sender?.port) return false;
    if (target.names === undefined) return target.host === sender.host;
    return target.names.find(target.host).some((host) => this.#toSocketFamily(host) === sender.host);
  }

  listen(handle: DatagramHandler): void {
    this.#handle = handle;
  }

  close(): Promise<void> {
    this.#handle = undefined;
    this.#dnsCache?.close();
    this.#closing ??= new Promise((resolve) => {
      this.#socket.close(() => resolve());
    });
    return this.#closing;
  }

  readonly #onSent = (cause: unknown): void => {
    if (cause !== null && cause !== undefined) this.#onFailed(cause);
  };

  #onFailed(cause: unknown): void {
    this.#failures.counter.add();
    const reason = findSystemCode(cause) ?? 'unknown';
    this.#failures.log.warn(this.#failures.text, reason, { reason });
  }

  readonly #onMessage = (message: Buffer, from: RemoteInfo): void => {
    if (this.#handle === undefined) return;
    // Do not pass the Buffer itself: `Buffer.slice` shares memory, whereas `Uint8Array.slice` copies.
    const bytes = new Uint8Array(message.buffer, message.byteOffset, message.length);
    this.#handle(this.#recordSender(from), bytes);
  };

  /**
   * Records the sender and returns its `host:port`. The same sender gets the same string object, so that a Map keyed by
   * it does not hash it again for each datagram.
   */
  #recordSender(from: RemoteInfo): string {
    const origin = this.#senders.get(from.address);
    const lastSeenAt = this.#clock.now();
    if (origin !== undefined && origin.port === from.port) {
      origin.lastSeenAt = lastSeenAt;
      return origin.text;
    }
    const host = from.address.startsWith(mappedPrefix) ? from.address.slice(mappedPrefix.length) : from.address;
    const text = host.includes(':') ? `[${host}]:${from.port}` : `${host}:${from.port}`;
    // Sender addresses can be forged, so their number is unbounded. Clearing the table is simple and cheap.
    if (this.#senders.size >= addressesMax) this.#senders.clear();
    this.#senders.set(from.address, { port: from.port, text, lastSeenAt });
    return text;
  }

  #findTarget(to: string): Target | undefined {
    const cached = this.#targets.get(to);
    if (cached !== undefined) return cached;
    if (this.#targets.size >= addressesMax) this.#targets.clear();
    const target = this.#parseTarget(to);
    this.#targets.set(to, target);
    return target;
  }

  /** Returns `undefined` for an address that is invalid or that this socket cannot send to. */
  #parseTarget(to: string): Target | undefined {
    const address = findAddress(to);
    if (address === undefined || address.port === 0) return undefined;
    const { port } = address;
    const host = address.host === 'localhost' ? '127.0.0.1' : address.host;
    if (isIPv4(host)) return { host: this.#toSocketFamily(host), port };
    if (!host.includes(':')) return this.#dnsCache && { host, port, names: this.#dnsCache };
    return isIPv6(host) && this.#isIPv6 ? { host, port } : undefined;
  }
}

const sendFailedText =
  'gossip cannot be sent, so that other nodes may take this one for dead: check the network and the firewall of this machine';

interface Target {
  readonly host: string;
  readonly port: number;
  /** The cache that resolves `host`. Set only if `host` is a name and not an IP address. */
  readonly names?: NameCache;
}

/** A sender's most recent port, its formatted `host:port`, and the time of its last datagram. */
interface Sender {
  readonly port: number;
  readonly text: string;
  lastSeenAt: number;
}

/** How long an address is assumed to work after a datagram was received from it. */
const reachableMs = 2000;

/** Maximum size of the caches of parsed and formatted addresses. */
const addressesMax = 4096;

/** Prefix of an IPv4 address on an IPv6 socket (RFC 4291, 2.5.5.2). */
const mappedPrefix = '::ffff:';

/**
 * Replaces the DNS lookup, because every host here is already an IP address. Calling back synchronously makes `send`
 * synchronous too.
 */
function skipLookup(
  host: string,
  _options: unknown,
  done: (error: Error | null, address: string, family: number) => void,
): void {
  done(null, host, isIPv4(host) ? 4 : 6);
}

function growReceiveBuffer(socket: Socket, bytes: number): void {
  try {
    socket.setRecvBufferSize(bytes);
  } catch {
    // Some systems refuse a size above their limit. The default size works too, but holds less.
  }
}
