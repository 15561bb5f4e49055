/**
 * The broker handles a packet synchronously, but some packets must wait first. The _throttle_ delays them for the rate
 * limit of the client's user, or until the client's tenant gets its next time slice of the CPU. The _authorizer_ is an
 * external service that must first decide on their topics. This file holds packets back for both, so that
 * `BrokerClient` sees only packets that it can handle immediately.
 */
import { takeoverDeliveriesMax } from '../../../cluster/bus/tenant-turns.ts';
import type { MqttLevel } from '../../../io/mqtt/machine/packets.ts';
import { readPacket } from '../../../io/mqtt/machine/read-packet.ts';
import { IncomingAliases } from '../../../io/mqtt/machine/topic-aliases.ts';
import { findTopicError, parseFilter } from '../../../io/mqtt/machine/topic-filter.ts';
import type { PacketConnection, PacketHandlers, PacketLimits } from '../../../io/mqtt/packet-owner.ts';
import type { AuthorizerPermissions, SubscribeAttempt } from './authorizer-permissions.ts';
import type { MessageThrottle } from './message-throttle.ts';
import type { TopicMount } from '../topic-mount.ts';

export interface BufferingConnectionDeps {
  readonly connection: PacketConnection;
  /** Fetches the authorizer's decisions. Undefined if the client has no authorizer. */
  readonly authorizerPermissions: AuthorizerPermissions | undefined;
  readonly throttle: MessageThrottle | undefined;
  readonly protocolLevel: MqttLevel;
  readonly topicAliasMax: number;
  /** Maximum number of filters that the broker processes in one SUBSCRIBE. */
  readonly filtersMax: number;
  /** Returns the topic to authorize for a message. For a delayed message, it is the topic of the later publication. */
  readonly toRealTopic: (topic: string) => string;
  /** Receives each change in the heap size of the buffered state. */
  readonly countHeapBytes: (bytes: number) => void;
  /** Called for each buffered message that is dropped when the connection ends. */
  readonly onDropped: () => void;
  /** Adds the listener's or tenant's prefix to the topics of a packet. */
  readonly mount?: TopicMount | undefined;
}

/** The client behind a `BufferingConnection`. */
export interface BufferedClient {
  readonly handlers: PacketHandlers;
  readonly subscriptions: () => Iterable<SubscribeAttempt>;
  /** Called after filters were authorized, which may change the topics that the client can read. */
  readonly onFiltersAuthorized: () => void;
  /** Called if the authorizer has failed. It MUST end the connection. */
  readonly onFailure: () => void;
}

interface BufferedPacket {
  readonly bytes: Uint8Array;
  /** True if `bytes` is only the start of a packet above the size limit. */
  readonly isLarge: boolean;
  /** True once the throttle has been charged for the packet. */
  isCharged: boolean;
  /** True once the authorizer's decisions for the packet have been requested, or if it needs none. */
  hasRequestedAuthorization: boolean;
}

/**
 * Sits between a connection and its `BrokerClient` if the login has a rate limit, a tenant or an authorizer. It buffers
 * packets and passes them on in order, each once the throttle admits it and the authorizer has responded.
 *
 * It keeps reading meanwhile, up to a limit, because pings need a response and a socket reports its close only after
 * all its bytes are read. Buffered packets are still passed on after that close (`finish`), unless they would wait too
 * long.
 *
 * States:
 * - `ready`: packets are passed on.
 * - `throttled`: the first packet waits for the rate limit or its tenant's time slice.
 * - `asking`: the first packet waits for the authorizer.
 * - `waiting`: the client takes no packet until it calls `proceed`.
 * - `over`: stopped for good, and the buffer is dropped.
 */
export class BufferingConnection implements PacketConnection {
  readonly remote: string;
  readonly scheme: string;
  readonly certificate: PacketConnection['certificate'];
  readonly #deps: BufferingConnectionDeps;
  readonly #aliases: IncomingAliases;
  readonly #buffer: BufferedPacket[] = [];
  readonly #onThrottleEnded = (): void => {
    this.suspendIdleTimeout(false);
    this.#resume();
  };
  #bufferedBytes = 0;
  #client: BufferedClient | undefined;
  #state: 'ready' | 'throttled' | 'asking' | 'waiting' | 'over' = 'ready';
  /** The callback of `finish`. Set from the close of the connection until the buffer is empty. */
  #onDone: (() => void) | undefined;

  constructor(deps: BufferingConnectionDeps) {
    this.#deps = deps;
    ({ remote: this.remote, scheme: this.scheme, certificate: this.certificate } = deps.connection);
    // Always accept a topic alias here. `BrokerClient` tracks the same aliases, and enforces the memory limit.
    const keep = (bytes: number): boolean => {
      deps.countHeapBytes(bytes);
      return true;
    };
    this.#aliases = new IncomingAliases(deps.topicAliasMax, { tryRetain: keep });
  }

  get closed(): boolean {
    return this.#deps.connection.closed;
  }

  get isFull(): boolean {
    return this.#deps.connection.isFull;
  }

  get hasBacklog(): boolean {
    return this.#buffer.length > 0 || this.#deps.connection.hasBacklog;
  }

  open(client: BufferedClient): void {
    this.#client = client;
  }

  /**
   * Accepts a packet, or the start of an oversized one. The result tells the socket to keep reading (`more`), to pause
   * until `proceed` (`wait`), or to stop for good.
   */
  take(bytes: Uint8Array, isLarge: boolean): 'more' | 'wait' | 'stop' {
    if (this.#state === 'over') return 'stop';
    const { authorizerPermissions: asked, throttle } = this.#deps;
    const pong = isLarge ? undefined : throttle?.findPingResponse(bytes);
    if (pong !== undefined) {
      this.send(pong);
      return 'more';
    }
    // Reading cannot be paused after an oversized packet, so a full buffer ends the connection.
    if (isLarge && this.#state === 'throttled' && this.#bufferedBytes >= bufferedBytesMax) {
      this.#client?.handlers.onFramingError('too-large');
      return 'stop';
    }
    const canBypassBuffer = asked === undefined && this.#state === 'ready' && !isLarge;
    if (canBypassBuffer && this.#chargeThrottle(bytes)) return this.#deliver(bytes, false);
    this.#buffer.push({
      bytes: Uint8Array.from(bytes),
      isLarge,
      isCharged: canBypassBuffer || isLarge,
      hasRequestedAuthorization: isLarge,
    });
    this.#bufferedBytes += bytes.length;
    this.#deps.countHeapBytes(packetHeapCost);
    this.#deliverBuffered();
    return this.#hasCapacity ? 'more' : 'wait';
  }

  /** Called when the connection has closed. Calls `onDone` once the buffered packets are passed on or dropped. */
  finish(onDone: () => void): void {
    this.#onDone = onDone;
    // While a connection is open, the listener's connection limit bounds the number of these buffers. A closed one no
    // longer counts there, so a client that keeps sending and closing could fill the heap with them. From now on, the
    // buffered bytes therefore count towards the memory limit of the client's user.
    if (this.#buffer.length > 0 && this.#deps.throttle !== undefined) this.#deps.countHeapBytes(this.#bufferedBytes);
    this.#finishIfDone();
  }

  /**
   * Passes on the packets that wait only for their tenant's time slice. The connection is about to end, so they would
   * be lost otherwise.
   *
   * After a `takeover` of the client id by a new connection, only a limited number pass, so that a tenant cannot escape
   * its time slice by reconnecting. When the broker stops, all of them pass, because it has no other tenants left to
   * serve.
   */
  skipTenantWait(cause: 'takeover' | 'stop'): void {
    this.#deps.throttle?.extendTimeSlice(cause === 'stop' ? Infinity : takeoverDeliveriesMax);
  }

  /** Flushes a closed connection whose client has reconnected. Packets that still wait for the throttle are dropped. */
  flushForReconnect(): void {
    this.skipTenantWait('takeover');
    if (this.#state === 'throttled') this.dropBacklog();
  }

  dropBacklog(): void {
    this.#deps.connection.dropBacklog();
    if (this.#buffer.length > 0) this.#dropBuffered();
  }

  admit(limits: PacketLimits): void {
    this.#deps.connection.admit(limits);
  }

  proceed(): void {
    if (this.#state === 'waiting') this.#resume();
  }

  /**
   * Suspends or resumes the keep-alive timeout, so that a client is not disconnected for a delay that the broker
   * causes.
   */
  suspendIdleTimeout(isSuspended: boolean): void {
    this.#deps.connection.suspendIdleTimeout(isSuspended);
  }

  send(packet: Uint8Array): void {
    this.#deps.connection.send(packet);
  }

  end(): void {
    this.#stop();
    this.#deps.connection.end();
  }

  destroy(): void {
    this.#stop();
    this.#deps.connection.destroy();
  }

  get #hasCapacity(): boolean {
    if (this.#buffer.length > 0 && this.#deps.throttle?.hasCapacity === false) return false;
    return this.#buffer.length < bufferedPacketsMax && this.#bufferedBytes < bufferedBytesMax;
  }

  /** Stops for good, and reports each buffered PUBLISH (packet type 3) as dropped. */
  #stop(): void {
    this.#state = 'over';
    this.#deps.throttle?.cancelWait();
    for (const { bytes } of this.#buffer) if ((bytes[0] ?? 0) >> 4 === 3) this.#deps.onDropped();
    this.#deps.countHeapBytes(-packetHeapCost * this.#buffer.length);
    this.#buffer.length = 0;
    this.#finishIfDone();
  }

  /** Charges a packet to the throttle. Returns false if it must wait. */
  #chargeThrottle(bytes: Uint8Array): boolean {
    if (this.#deps.throttle?.admit(bytes, this.#onThrottleEnded) !== false) return true;
    this.#state = 'throttled';
    this.suspendIdleTimeout(true);
    return false;
  }

  #deliver(bytes: Uint8Array, isLarge: boolean): 'more' | 'wait' | 'stop' {
    const handlers = this.#client?.handlers;
    const result = (isLarge ? handlers?.onLarge(bytes) : handlers?.onPacket(bytes)) ?? 'stop';
    if (result === 'stop') this.#stop();
    else if (result === 'wait' && this.#state === 'ready') this.#state = 'waiting';
    return result;
  }

  /** Drops all buffered packets except a final DISCONNECT, which decides whether the will is published. */
  #dropBuffered(): void {
    const last = this.#buffer.at(-1);
    // 0xe0 is the first byte of a DISCONNECT.
    if (last?.bytes[0] === 0xe0) this.#deliver(last.bytes, last.isLarge);
    this.#stop();
  }

  #resume(): void {
    this.#state = 'ready';
    this.#deliverBuffered();
    if (this.#hasCapacity) this.#deps.connection.proceed();
    this.#finishIfDone();
  }

  /**
   * After `finish`, calls its callback once the buffer is empty. Drops the buffer first if the throttle would delay it
   * for too long.
   */
  #finishIfDone(): void {
    const onDone = this.#onDone;
    if (onDone !== undefined && this.#deps.throttle?.isFarBehind === true) {
      this.#dropBuffered();
      return;
    }
    if (this.#buffer.length > 0) return;
    this.#onDone = undefined;
    onDone?.();
  }

  #deliverBuffered(): void {
    const client = this.#client;
    if (client === undefined) return;
    for (let next = this.#buffer[0]; next !== undefined && this.#state === 'ready'; next = this.#buffer[0]) {
      const mayPass = next.isCharged || this.#chargeThrottle(next.bytes);
      next.isCharged = true;
      if (!mayPass) return;
      const authorization = next.hasRequestedAuthorization ? undefined : this.#requestAuthorization(next.bytes, client);
      next.hasRequestedAuthorization = true;
      if (authorization !== undefined) {
        this.#state = 'asking';
        void authorization.then((hasResponded) => this.#onAuthorizerDone(hasResponded, client));
        return;
      }
      this.#buffer.shift();
      this.#deps.countHeapBytes(-packetHeapCost);
      this.#bufferedBytes -= next.bytes.length;
      this.#deliver(next.bytes, next.isLarge);
    }
  }

  #onAuthorizerDone(hasResponded: boolean, client: BufferedClient): void {
    if (this.#state !== 'asking') return;
    if (hasResponded) this.#resume();
    else client.onFailure();
  }

  /**
   * Fetches the authorizer's decisions for a packet, and resolves with whether it has responded. Returns `undefined` if
   * there is nothing to wait for. An invalid packet, for which parsing returns an error string, needs no decision,
   * because `BrokerClient` rejects it.
   */
  #requestAuthorization(bytes: Uint8Array, client: BufferedClient): Promise<boolean> | undefined {
    const { authorizerPermissions: asked, protocolLevel: level, filtersMax, mount } = this.#deps;
    if (asked === undefined) return undefined;
    // Parse strictly (`false`), and with the same upper bound on filters as `BrokerClient`.
    const read = readPacket(bytes, level, false, 10 * filtersMax);
    if (typeof read === 'string') return undefined;
    const packet = mount?.mount(read) ?? read;
    if (packet.kind === 'subscribe') {
      const requested = packet.filters.slice(0, filtersMax).flatMap(({ filter, qos }) => {
        const parsed = parseFilter(filter);
        return parsed === undefined ? [] : { filter: parsed.filter, group: parsed.group, qos };
      });
      // If no filter is valid, there is nothing to authorize, so return no promise. Each promise resumes the delivery
      // in a microtask, and a flood of such packets would starve the event loop.
      if (requested.length === 0) return undefined;
      return asked.prepareFilters(requested, client.subscriptions()).finally(client.onFiltersAuthorized);
    }
    if (packet.kind !== 'publish') return undefined;
    const resolved = this.#aliases.resolve(packet);
    if (typeof resolved === 'string' || findTopicError(resolved.topic) !== undefined) return undefined;
    return asked.preparePublish({
      topic: this.#deps.toRealTopic(resolved.topic),
      qos: packet.qos,
      retain: packet.retain,
    });
  }
}

/** Heap cost of a buffered packet, without its bytes. */
const packetHeapCost = 256;
const bufferedPacketsMax = 1000;
const bufferedBytesMax = 262_144;
