import type { Clock } from '../../../base/clock.js';
import { ClusterError } from '../../../base/errors.js';
import type { LimitedLog } from '../../../base/limited-log.js';
import { headersBytesMax } from '../../../base/limits.js';
import type {
  ClientEnd,
  CloseReason,
  DeviceClient,
  DeviceClientHandlers,
  DeviceRef,
  MessageOutcome,
  SubscribeOutcome,
  TransportMessage,
} from '../../devices/api/device.js';
import type { SessionGrant } from '../../devices/api/session-owner.js';
import { GrantedFilters } from './granted-filters.js';
import type { ChannelOwner, MqttChannel } from './mqtt-channel.js';
import type { ConnectRequest } from './mqtt-connect.js';
import type { MqttCounters } from './mqtt-counters.js';
import { MqttIncoming } from './mqtt-incoming.js';
import type { ResolvedMqttOptions } from './mqtt-options.js';
import { MqttOutgoing } from './mqtt-outgoing.js';
import { isTopicFilter } from './mqtt-packets.js';
import { type MqttReason, reasonCodes } from './mqtt-reasons.js';
import type { FrameAnswer } from '../../../io/mqtt/machine/packet-framer.js';
import { Message } from '../../../io/mqtt/machine/message.js';
import type { SubscribePacket, UnsubscribePacket } from '../../../io/mqtt/machine/packets.js';
import { readPacket } from '../../../io/mqtt/machine/read-packet.js';
import { codes } from '../../../io/mqtt/machine/reason-codes.js';
import { pingresp, writeReason, writeSuback, writeUnsuback } from '../../../io/mqtt/machine/write-packet.js';
import { writePublish } from '../../../io/mqtt/machine/write-publish.js';

/** What an admitted client needs. */
export interface MqttClientDeps {
  readonly channel: MqttChannel;
  readonly clock: Clock;
  readonly options: ResolvedMqttOptions;
  readonly counters: MqttCounters;
  readonly log: LimitedLog;
  readonly request: ConnectRequest;
  readonly grant: SessionGrant;
  readonly remote: string;
  /** Called once when the connection has ended, before the handlers. */
  readonly onEnded: (client: MqttClient) => void;
}

/**
 * An MQTT client after its CONNACK. If it breaks a rule, its connection is closed; an MQTT 5 client gets the reason in a DISCONNECT, an MQTT 3.1.1 client
 * gets none, because that version has no such packet.
 */
export class MqttClient implements DeviceClient, ChannelOwner {
  readonly clientId: string;
  readonly remote: string;
  readonly user: string | undefined;
  readonly #deps: MqttClientDeps;
  readonly #incoming: MqttIncoming;
  readonly #outgoing: MqttOutgoing;
  readonly #filters = new GrantedFilters();
  #handlers: DeviceClientHandlers | undefined;
  #hasEnded = false;
  #hasIgnored = false;

  constructor(deps: MqttClientDeps) {
    const { channel, clock, options, counters, request, grant } = deps;
    this.#deps = deps;
    this.clientId = grant.clientId;
    this.remote = deps.remote;
    this.user = request.user;
    this.#incoming = new MqttIncoming({
      channel,
      counters,
      version: request.version,
      inFlightMax: options.inFlightMax,
      retain: grant.features.retain,
      deliver: (message) => this.#deliver(message),
      violate: (reason) => this.#violate(reason),
      postpone: () => this.#disconnect('busy', 'overloaded'),
      onRefused: (topic, reason) => this.#warn('a message of an MQTT client was refused', { topic, reason }),
      onIgnored: (topic, part) => this.#onIgnored(topic, part),
    });
    this.#outgoing = new MqttOutgoing({
      clock,
      inFlightMax: Math.min(options.inFlightMax, request.receiveMax),
      queueMax: options.queueMax,
      ackTimeoutMs: options.ackTimeoutMs,
      write: (message, packetId) => this.#publish(message, packetId),
      onOverdue: () => {
        counters.ackTimeouts += 1;
        this.#warn('an MQTT client was disconnected', { reason: 'no acknowledgement within ackTimeout' });
        this.#disconnect('keep-alive', 'silent');
      },
    });
  }

  get pass(): DeviceClient['pass'] {
    return this.#deps.grant.pass;
  }

  allows(device: DeviceRef): boolean {
    return this.#deps.grant.allows(device);
  }

  listen(handlers: DeviceClientHandlers): void {
    this.#handlers = handlers;
  }

  send(message: TransportMessage): Promise<void> {
    const isPushed = message.isAnswer === true && message.isPushed === true;
    const qos = this.#filters.findQos(message.topic) ?? (isPushed ? 0 : undefined);
    const fault = this.#findSendFault(message, qos);
    if (fault !== undefined) return Promise.reject(fault);
    this.#deps.counters.messagesOut += 1;
    if (message.qos > 0 && qos === 1) return this.#outgoing.send(message);
    this.#publish(message, 0);
    return Promise.resolve();
  }

  withdraw(message: TransportMessage): boolean {
    return this.#outgoing.withdraw(message);
  }

  close(reason: CloseReason): void {
    this.#deps.channel.dropBacklog();
    this.#disconnect(reason === 'overloaded' ? 'quota' : reason, reason);
  }

  onFrame(bytes: Uint8Array): FrameAnswer {
    const packet = readPacket(bytes, this.#deps.request.version, true);
    if (typeof packet === 'string') this.#violate(packet);
    else if (packet.kind === 'publish') return this.#incoming.onPublish(packet);
    else if (packet.kind === 'puback') this.#onPuback(packet.packetId, packet.code);
    else if (packet.kind === 'pubrel') this.#incoming.onPubrel(packet.packetId);
    else if (packet.kind === 'subscribe') this.#onSubscribe(packet);
    else if (packet.kind === 'unsubscribe') this.#onUnsubscribe(packet);
    else if (packet.kind === 'pingreq') this.#deps.channel.send(pingresp);
    else if (packet.kind === 'disconnect') this.#onDisconnect(packet.code);
    // An AUTH, and answers to messages with QoS 2, which the gateway never sends.
    else this.#violate('protocol-error');
    return 'more';
  }

  onLarge(start: Uint8Array): FrameAnswer {
    return this.#incoming.onLarge(start);
  }

  onGarbage(fault: 'malformed' | 'too-large'): void {
    this.#violate(fault);
  }

  onSilence(): void {
    this.#deps.counters.keepAliveTimeouts += 1;
    this.#disconnect('keep-alive', 'silent');
  }

  onDropped(): void {
    this.#deps.counters.messagesRefused += 1;
    this.#warn('a message of an MQTT client was refused', { reason: 'its connection ended while the message waited' });
  }

  onClosed(): void {
    this.#end('lost');
  }

  #deliver(message: TransportMessage): MessageOutcome | Promise<MessageOutcome> {
    return this.#handlers?.onMessage(message) ?? 'retry';
  }

  #onPuback(packetId: number, code: number): void {
    if (!this.#outgoing.acknowledge(packetId, code >= 0x80 ? code : undefined)) this.#deps.counters.acksUnknown += 1;
  }

  #onSubscribe({ packetId, filters, properties }: SubscribePacket): void {
    const { request, channel, options } = this.#deps;
    if (properties.subscriptionIds !== undefined) return this.#violate('identifier-unsupported');
    if (filters.length > options.filtersMax) return this.#violate('quota');
    const granted = filters.map(({ filter, qos: asked }) => {
      const qos = asked === 0 ? 0 : 1;
      const refusal = this.#grant(filter, qos);
      if (refusal === undefined) return qos;
      // The gateway reports the filters that are not for the client.
      if (refusal !== 'not-authorized') {
        this.#warn('an MQTT client may not subscribe to a filter', { filter: filter.slice(0, 200), reason: refusal });
      }
      return reasonCodes[refusal];
    });
    channel.send(writeSuback(request.version, packetId, granted));
  }

  /** Returns why the filter is refused, or `undefined`. */
  #grant(filter: string, qos: 0 | 1): MqttReason | undefined {
    const { grant, options } = this.#deps;
    if (!isTopicFilter(filter)) return 'filter-invalid';
    if (filter.startsWith('$share/') && !grant.features.sharedSubscriptions) return 'shared-unsupported';
    if (!this.#filters.has(filter) && this.#filters.size >= options.filtersMax) return 'quota';
    const outcome: SubscribeOutcome = this.#handlers?.onSubscribe(filter) ?? 'overloaded';
    if (outcome !== 'granted') return outcome === 'overloaded' ? 'quota' : outcome;
    this.#filters.add(filter, qos);
    return undefined;
  }

  #onUnsubscribe({ packetId, filters }: UnsubscribePacket): void {
    const granted = filters.map((filter) => {
      if (!this.#filters.delete(filter)) return codes.noSubscription;
      this.#handlers?.onUnsubscribe(filter);
      return codes.success;
    });
    this.#deps.channel.send(writeUnsuback(this.#deps.request.version, packetId, granted));
  }

  #onDisconnect(code: number): void {
    // With the code 0x04 the client asks for its will (MQTT 5, 3.14.2.1).
    this.#end(code === 0 ? 'left' : 'lost');
    this.#deps.channel.end();
  }

  #findSendFault(message: TransportMessage, qos: 0 | 1 | undefined): ClusterError | undefined {
    const { channel, request, options, counters } = this.#deps;
    if (this.#hasEnded || channel.closed) {
      return new ClusterError('unavailable', `client ${this.clientId} is not connected`);
    }
    if (qos === undefined) {
      return new ClusterError('unavailable', `client ${this.clientId} did not subscribe to ${message.topic}`);
    }
    const headers = headersSizeMax(message.headers);
    if (headers > headersBytesMax) return new ClusterError('too-large', `headers beyond ${headersBytesMax} bytes`);
    if (message.payload.length + 3 * message.topic.length + headers + packetOverheadBytes > request.packetBytesMax) {
      const why = `client ${this.clientId} accepts packets of up to ${request.packetBytesMax} bytes`;
      return new ClusterError('too-large', why);
    }
    if (!channel.holdsMoreThan(options.bufferedBytesMax)) return undefined;
    counters.outgoingDropped += 1;
    return new ClusterError('overloaded', `client ${this.clientId} does not read its messages`);
  }

  /** The packet identifier 0 means QoS 0. */
  #publish({ topic, payload, headers, retain = false }: TransportMessage, packetId: number): void {
    const { channel, request } = this.#deps;
    const qos = packetId === 0 ? 0 : 1;
    const message = new Message({
      topic,
      payload,
      qos,
      retain,
      properties: { userProperties: Object.entries(headers) },
    });
    channel.send(
      writePublish(request.version, message, { qos, packetId, retain, dup: false, own: undefined, omitTopic: false }),
    );
  }

  #violate(reason: MqttReason): void {
    const { counters } = this.#deps;
    if (this.#hasEnded) return;
    if (reason === 'too-large') counters.tooLarge += 1;
    else counters.malformed += 1;
    this.#warn('an MQTT client was disconnected because it broke a rule of MQTT', { reason });
    this.#disconnect(reason, 'protocol');
  }

  /** Once for each connection, because a device sends each message in the same way. */
  #onIgnored(topic: string, part: string): void {
    if (this.#hasIgnored) return;
    this.#hasIgnored = true;
    this.#warn('a part of an MQTT message was ignored', { topic: topic.slice(0, 200), part });
  }

  #warn(text: string, fields: Readonly<Record<string, string>>): void {
    const { log, options } = this.#deps;
    const sizeMax =
      fields['reason'] === 'too-large'
        ? { packetBytesMax: options.packetBytesMax, todo: 'send less, or raise packetMax' }
        : {};
    log.warn(text, { clientId: this.clientId, remote: this.remote, ...fields, ...sizeMax });
  }

  /** Closes the connection from this side. */
  #disconnect(reason: MqttReason, end: ClientEnd): void {
    if (this.#hasEnded) return;
    const { channel, request } = this.#deps;
    if (request.version === 5) channel.send(writeReason('disconnect', reasonCodes[reason]));
    this.#end(end);
    // A client that does not read would delay a graceful close.
    if (end === 'silent') channel.destroy();
    else channel.end();
  }

  #end(end: ClientEnd): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.#deps.onEnded(this);
    this.#outgoing.end();
    if (end !== 'left') this.#deliverWill();
    this.#handlers?.onClosed(end);
  }

  #deliverWill(): void {
    const { request, grant, counters } = this.#deps;
    if (request.will === undefined || grant.ownsWill === true) return;
    const { retain = false, ...message } = request.will.message;
    if (retain) counters.retainIgnored += 1;
    // Nobody waits for the outcome of a will.
    Promise.resolve(this.#deliver(message)).catch(() => undefined);
  }
}

/** Fixed header, lengths and packet identifier of a PUBLISH. */
const packetOverheadBytes = 16;

/** The largest size of headers in a packet: three bytes for each UTF-16 unit, and five bytes around each pair. */
function headersSizeMax(headers: Readonly<Record<string, string>>): number {
  let size = 0;
  for (const [name, value] of Object.entries(headers)) size += 3 * (name.length + value.length) + 5;
  return size;
}
