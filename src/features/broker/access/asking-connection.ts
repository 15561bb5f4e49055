import { takeoverDeliveriesMax } from '../../../cluster/bus/tenant-turns.js';
import type { MqttLevel } from '../../../io/mqtt/machine/packets.js';
import { readPacket } from '../../../io/mqtt/machine/read-packet.js';
import { IncomingAliases } from '../../../io/mqtt/machine/topic-aliases.js';
import { findTopicFault, parseFilter } from '../../../io/mqtt/machine/topic-filter.js';
import type { PacketConnection, PacketHandlers, PacketLimits } from '../../../io/mqtt/packet-owner.js';
import type { AskedRights, FilterWish } from './asked-rights.js';
import type { MessageThrottle } from './message-throttle.js';
import type { TopicMount } from '../topic-mount.js';

/** What an `AskingConnection` needs. */
export interface AskingDeps {
  readonly connection: PacketConnection;
  readonly asked: AskedRights | undefined;
  readonly throttle: MessageThrottle | undefined;
  readonly level: MqttLevel;
  readonly topicAliasMax: number;
  /** The filters of one SUBSCRIBE that the broker carries out. */
  readonly filtersMax: number;
  /** The topic whose right a message needs. It differs for a delayed one. */
  readonly toRealTopic: (topic: string) => string;
  /** Counts the bytes of the heap by which it grows or shrinks. */
  readonly count: (bytes: number) => void;
  /** Called for each message that still waits when the connection is given up. */
  readonly onDropped: () => void;
  readonly mount?: TopicMount | undefined;
}

/** The client behind an `AskingConnection`. */
export interface AskingClient {
  readonly handlers: PacketHandlers;
  readonly subscriptions: () => Iterable<FilterWish>;
  /** The authorizer was asked about filters, so the client may read other topics than before. */
  readonly onRulings: () => void;
  /** The authorizer has not answered. It MUST end the connection. */
  readonly onFailure: () => void;
}

interface HeldPacket {
  readonly bytes: Uint8Array;
  readonly isLarge: boolean;
  isCounted: boolean;
  isPrepared: boolean;
}

/**
 * Holds the packets of a client back, in their order, until the rate of its login allows them and the authorizer has answered. It reads on meanwhile, up to
 * a limit: pings need an answer, and a connection reports its end only behind its unread bytes.
 */
export class AskingConnection implements PacketConnection {
  readonly remote: string;
  readonly scheme: string;
  readonly certificate: PacketConnection['certificate'];
  readonly #deps: AskingDeps;
  readonly #aliases: IncomingAliases;
  readonly #held: HeldPacket[] = [];
  readonly #onDue = (): void => {
    this.excuseSilence(false);
    this.#resume();
  };
  #heldBytes = 0;
  #client: AskingClient | undefined;
  /** `waiting`: the client takes no packet before `proceed`. */
  #state: 'ready' | 'throttled' | 'asking' | 'waiting' | 'over' = 'ready';
  #onDone: (() => void) | undefined;

  constructor(deps: AskingDeps) {
    this.#deps = deps;
    ({ remote: this.remote, scheme: this.scheme, certificate: this.certificate } = deps.connection);
    // The client has the same aliases, and decides whether there is capacity for them.
    const keep = (bytes: number): boolean => {
      deps.count(bytes);
      return true;
    };
    this.#aliases = new IncomingAliases(deps.topicAliasMax, { keep });
  }

  get closed(): boolean {
    return this.#deps.connection.closed;
  }

  get isFull(): boolean {
    return this.#deps.connection.isFull;
  }

  get hasBacklog(): boolean {
    return this.#held.length > 0 || this.#deps.connection.hasBacklog;
  }

  open(client: AskingClient): void {
    this.#client = client;
  }

  /** Takes a packet, or the start of one that is too large. */
  take(bytes: Uint8Array, isLarge: boolean): 'more' | 'wait' | 'stop' {
    if (this.#state === 'over') return 'stop';
    const { asked, throttle } = this.#deps;
    const pong = isLarge ? undefined : throttle?.answerPing(bytes);
    if (pong !== undefined) {
      this.send(pong);
      return 'more';
    }
    // Reading cannot pause behind a packet that is too large.
    if (isLarge && this.#state === 'throttled' && this.#heldBytes >= heldBytesMax) {
      this.#client?.handlers.onFault('too-large');
      return 'stop';
    }
    const isNext = asked === undefined && this.#state === 'ready' && !isLarge;
    if (isNext && this.#count(bytes)) return this.#give(bytes, false);
    this.#held.push({ bytes: Uint8Array.from(bytes), isLarge, isCounted: isNext || isLarge, isPrepared: isLarge });
    this.#heldBytes += bytes.length;
    this.#deps.count(heldCost);
    this.#passOn();
    return this.#hasCapacity ? 'more' : 'wait';
  }

  /** The connection has ended. Calls `onDone` when the client has got all that it sent before. */
  finish(onDone: () => void): void {
    this.#onDone = onDone;
    // The listener no longer counts this connection, so only the heap guard limits how many of them keep their bytes.
    if (this.#held.length > 0 && this.#deps.throttle !== undefined) this.#deps.count(this.#heldBytes);
    this.#settle();
  }

  /** Passes on the packets that wait only for the turn of their tenant. A broker that stops has nobody left to hold up, so it needs no limit. */
  skipTurns(cause: 'takeover' | 'stop'): void {
    this.#deps.throttle?.skipTurns(cause === 'stop' ? Infinity : takeoverDeliveriesMax);
  }

  /** Ends a closed connection that still waits for the rate, because its client has connected again. */
  endWait(): void {
    this.skipTurns('takeover');
    if (this.#state === 'throttled') this.dropBacklog();
  }

  dropBacklog(): void {
    this.#deps.connection.dropBacklog();
    if (this.#held.length > 0) this.#giveUp();
  }

  admit(limits: PacketLimits): void {
    this.#deps.connection.admit(limits);
  }

  proceed(): void {
    if (this.#state === 'waiting') this.#resume();
  }

  excuseSilence(isExcused: boolean): void {
    this.#deps.connection.excuseSilence(isExcused);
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
    if (this.#held.length > 0 && this.#deps.throttle?.hasCapacity === false) return false;
    return this.#held.length < heldMax && this.#heldBytes < heldBytesMax;
  }

  #stop(): void {
    this.#state = 'over';
    this.#deps.throttle?.cancelWait();
    for (const { bytes } of this.#held) if ((bytes[0] ?? 0) >> 4 === 3) this.#deps.onDropped();
    this.#deps.count(-heldCost * this.#held.length);
    this.#held.length = 0;
    this.#settle();
  }

  /** Returns false if the packet must wait for the rate. */
  #count(bytes: Uint8Array): boolean {
    if (this.#deps.throttle?.admit(bytes, this.#onDue) !== false) return true;
    this.#state = 'throttled';
    this.excuseSilence(true);
    return false;
  }

  #give(bytes: Uint8Array, isLarge: boolean): 'more' | 'wait' | 'stop' {
    const handlers = this.#client?.handlers;
    const answer = (isLarge ? handlers?.onLarge(bytes) : handlers?.onPacket(bytes)) ?? 'stop';
    if (answer === 'stop') this.#stop();
    else if (answer === 'wait' && this.#state === 'ready') this.#state = 'waiting';
    return answer;
  }

  /** Drops all packets but a DISCONNECT, which decides about the will. */
  #giveUp(): void {
    const last = this.#held.at(-1);
    if (last?.bytes[0] === 0xe0) this.#give(last.bytes, last.isLarge);
    this.#stop();
  }

  #resume(): void {
    this.#state = 'ready';
    this.#passOn();
    if (this.#hasCapacity) this.#deps.connection.proceed();
    this.#settle();
  }

  #settle(): void {
    const onDone = this.#onDone;
    if (onDone !== undefined && this.#deps.throttle?.isFarBehind === true) return this.#giveUp();
    if (this.#held.length > 0) return;
    this.#onDone = undefined;
    onDone?.();
  }

  #passOn(): void {
    const client = this.#client;
    if (client === undefined) return;
    for (let next = this.#held[0]; next !== undefined && this.#state === 'ready'; next = this.#held[0]) {
      const mayPass = next.isCounted || this.#count(next.bytes);
      next.isCounted = true;
      if (!mayPass) return;
      const answered = next.isPrepared ? undefined : this.#prepare(next.bytes, client);
      next.isPrepared = true;
      if (answered !== undefined) {
        this.#state = 'asking';
        void answered.then((isAnswered) => this.#onAnswer(isAnswered, client));
        return;
      }
      this.#held.shift();
      this.#deps.count(-heldCost);
      this.#heldBytes -= next.bytes.length;
      this.#give(next.bytes, next.isLarge);
    }
  }

  #onAnswer(isAnswered: boolean, client: AskingClient): void {
    if (this.#state !== 'asking') return;
    if (isAnswered) this.#resume();
    else client.onFailure();
  }

  /** The client itself finds what is wrong with a packet. */
  #prepare(bytes: Uint8Array, client: AskingClient): Promise<boolean> | undefined {
    const { asked, level, filtersMax, mount } = this.#deps;
    if (asked === undefined) return undefined;
    const read = readPacket(bytes, level, false, 10 * filtersMax);
    if (typeof read === 'string') return undefined;
    const packet = mount?.mount(read) ?? read;
    if (packet.kind === 'subscribe') {
      const wanted = packet.filters.slice(0, filtersMax).flatMap(({ filter, qos }) => {
        const parsed = parseFilter(filter);
        return parsed === undefined ? [] : { filter: parsed.filter, group: parsed.group, qos };
      });
      // Without a question nothing would give the event loop a turn between many such packets.
      if (wanted.length === 0) return undefined;
      return asked.prepareFilters(wanted, client.subscriptions()).finally(client.onRulings);
    }
    if (packet.kind !== 'publish') return undefined;
    const resolved = this.#aliases.resolve(packet);
    if (typeof resolved === 'string' || findTopicFault(resolved.topic) !== undefined) return undefined;
    return asked.preparePublish({
      topic: this.#deps.toRealTopic(resolved.topic),
      qos: packet.qos,
      retain: packet.retain,
    });
  }
}

/** The heap of a packet that waits, without its bytes. */
const heldCost = 256;
const heldMax = 1000;
const heldBytesMax = 262_144;
