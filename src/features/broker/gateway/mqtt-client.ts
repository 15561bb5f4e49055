/**
 * One connected client of the MQTT gateway, the small listener that only connects devices. Its messages go to the
 * _handlers_ that the device layer registers with `listen`, and to no other client. A _command_ is a message from the
 * cluster to the device.
 */
import { after, type CancelTimer, type Clock, type MonotonicMs } from '../../../base/clock.ts';
import { SmallMap } from '../../../base/collections/small-map.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { LimitedLog } from '../../../base/limited-log.ts';
import { headersBytesMax } from '../../../base/limits.ts';
import type {
  DisconnectReason,
  CloseReason,
  DeviceClient,
  DeviceClientHandlers,
  DeviceOrigin,
  DeviceRef,
  MessageOutcome,
  SubscribeOutcome,
  TransportMessage,
} from '../../devices/api/device.ts';
import { whenOverdue } from '../../../base/time/when-overdue.ts';
import { levelsCover } from '../../../io/mqtt/machine/topic-filter.ts';
import type { PacketConnection } from '../../../io/mqtt/packet-owner.ts';
import { type ClientTerms, isDisconnectOmitted } from '../client-terms.ts';
import { type CommandWindowOptions, CommandWindow } from '../devices/command-window.ts';
import type { PortHandlers } from './packet-port.ts';
import type { MqttCounters } from './mqtt-counters.ts';
import { MqttIncoming } from './mqtt-incoming.ts';
import type { ResolvedMqttOptions } from './mqtt-options.ts';
import { isTopicFilter } from './mqtt-packets.ts';
import { type MqttReason, reasonCodes } from './mqtt-reasons.ts';
import type { FrameAction } from '../../../io/mqtt/machine/packet-framer.ts';
import { Message } from '../../../io/mqtt/machine/message.ts';
import type { SubscribePacket, UnsubscribePacket } from '../../../io/mqtt/machine/packets.ts';
import { readPacket } from '../../../io/mqtt/machine/read-packet.ts';
import { codes } from '../../../io/mqtt/machine/reason-codes.ts';
import { pingresp, writeReason, writeSuback, writeUnsuback } from '../../../io/mqtt/machine/write-packet.ts';
import { writePublish } from '../../../io/mqtt/machine/write-publish.ts';

export interface MqttClientDeps extends Pick<DeviceClient, 'clientId' | 'user' | 'allows' | 'pass'> {
  readonly connection: PacketConnection;
  readonly clock: Clock;
  readonly options: ResolvedMqttOptions;
  readonly counters: MqttCounters;
  readonly log: LimitedLog;
  /** The limits and timeouts that were negotiated in CONNECT and CONNACK. */
  readonly terms: ClientTerms;
  readonly commandWindowOptions: CommandWindowOptions;
  readonly will: TransportMessage | undefined;
  /** Called once when the connection has ended, before the handlers. */
  readonly onEnded: (client: MqttClient) => void;
}

/**
 * One client of a gateway after its CONNACK. `GatewayServer` creates it, and it adapts the packets of the connection to
 * the `DeviceClient` interface. `MqttIncoming` handles inbound messages, and a `CommandWindow` the outbound ones at QoS
 * 1. There is no stored session: subscriptions and unacknowledged commands end with the connection.
 *
 * The client is connected until `#end` runs, which happens once. That rejects the pending commands, delivers the will
 * unless the client sent a normal DISCONNECT, and then notifies the handlers.
 *
 * A protocol violation closes the connection. An MQTT 5 client gets the reason in a DISCONNECT. In MQTT 3.1.1 a server
 * cannot send that packet.
 */
export class MqttClient implements DeviceClient, PortHandlers {
  readonly clientId: string;
  readonly remote: string;
  readonly user: string | undefined;
  readonly #deps: MqttClientDeps;
  readonly #incoming: MqttIncoming;
  readonly #window: CommandWindow;
  /** Send times of the commands in flight, by packet identifier, oldest first. */
  readonly #sentAt = new SmallMap<number, MonotonicMs>();
  readonly #filters = new SmallMap<string, { readonly levels: readonly string[]; readonly qos: 0 | 1 }>();
  /** Cancels the acknowledgement timer. Undefined while no timer is set. */
  #cancelAckTimer: CancelTimer | undefined;
  #handlers: DeviceClientHandlers | undefined;
  #hasEnded = false;
  /** True once an ignored part of a message has been logged. */
  #hasLoggedIgnoredPart = false;

  constructor(deps: MqttClientDeps) {
    const { connection, options, counters, terms } = deps;
    this.#deps = deps;
    this.clientId = deps.clientId;
    this.remote = connection.remote;
    this.user = deps.user;
    this.#incoming = new MqttIncoming({
      connection,
      counters,
      version: terms.level,
      inFlightMax: options.inFlightMax,
      deliver: (message) => this.#deliver(message),
      violate: (reason) => this.#violate(reason),
      postpone: () => this.#disconnect('busy', 'overloaded'),
      onRefused: (topic, reason) => this.#warn('a message of an MQTT client was refused', { topic, reason }),
      onIgnored: (topic, part) => this.#onIgnored(topic, part),
    });
    this.#window = new CommandWindow(deps.commandWindowOptions, () => terms.receiveMax);
  }

  get hasReasonCodes(): boolean {
    return this.#deps.terms.level === 5;
  }

  /** Extra information from a built-in device login, such as that the client may only request its secret. */
  get pass(): DeviceClient['pass'] {
    return this.#deps.pass;
  }

  allows(device: DeviceRef): boolean {
    return this.#deps.allows(device);
  }

  listen(handlers: DeviceClientHandlers): void {
    this.#handlers = handlers;
  }

  resumeDevice(origin: DeviceOrigin): void {
    void this.#handlers?.inbox?.resume(origin);
  }

  /** Sends a message to the device. At QoS 1, resolves when the device has acknowledged it. */
  send(message: TransportMessage): Promise<void> {
    // A response (`isAnswer`) that is marked `isPushed` needs no subscription, and then goes at QoS 0.
    const isPushed = message.isAnswer === true && message.isPushed === true;
    const qos = this.#findQos(message.topic) ?? (isPushed ? 0 : undefined);
    const error = this.#findSendError(message, qos);
    if (error !== undefined) return Promise.reject(error);
    this.#deps.counters.messagesOut += 1;
    if (message.qos > 0 && qos === 1) return this.#window.send(message, (id) => this.#sendCommand(message, id));
    this.#publish(message, 0);
    return Promise.resolve();
  }

  withdraw(message: TransportMessage): boolean {
    return !this.#hasEnded && this.#window.withdraw(message);
  }

  close(reason: CloseReason): void {
    this.#deps.connection.dropBacklog();
    this.#disconnect(reason === 'overloaded' ? 'quota' : reason, reason);
  }

  onPacket(bytes: Uint8Array): FrameAction {
    const packet = readPacket(bytes, this.#deps.terms.level, true);
    if (typeof packet === 'string') this.#violate(packet);
    else if (packet.kind === 'publish') return this.#incoming.onPublish(packet);
    else if (packet.kind === 'puback') this.#onPuback(packet.packetId, packet.code);
    else if (packet.kind === 'pubrel') this.#incoming.onPubrel(packet.packetId);
    else if (packet.kind === 'subscribe') this.#onSubscribe(packet);
    else if (packet.kind === 'unsubscribe') this.#onUnsubscribe(packet);
    else if (packet.kind === 'pingreq') this.#deps.connection.send(pingresp);
    else if (packet.kind === 'disconnect') this.#onDisconnect(packet.code);
    // AUTH, PUBREC or PUBCOMP. The gateway never sends messages at QoS 2.
    else this.#violate('protocol-error');
    return 'more';
  }

  /** Receives the start of a packet that exceeds the size limit. */
  onLarge(start: Uint8Array): FrameAction {
    return this.#incoming.onLarge(start);
  }

  /** Disconnects the client for a protocol error that the caller has already counted. */
  onFramingError(reason: MqttReason): void {
    if (this.#hasEnded) return;
    this.#warn('an MQTT client was disconnected because it broke a rule of MQTT', { reason });
    this.#disconnect(reason, 'protocol');
  }

  onIdleTimeout(): void {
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
    if (this.#sentAt.delete(packetId)) this.#window.onPuback(packetId, code);
    else this.#deps.counters.acksUnknown += 1;
  }

  /** Always returns true, because `send` has already checked the size. */
  #sendCommand(message: TransportMessage, packetId: number): true {
    this.#sentAt.set(packetId, this.#deps.clock.now());
    this.#publish(message, packetId);
    if (this.#cancelAckTimer === undefined) this.#armAckTimer();
    return true;
  }

  /** Sets the single acknowledgement timer to the deadline of the oldest command. */
  #armAckTimer(): void {
    const { clock, options, counters } = this.#deps;
    const [sentAt] = this.#sentAt.values();
    this.#cancelAckTimer = undefined;
    if (sentAt === undefined) return;
    this.#cancelAckTimer = whenOverdue(clock, after(sentAt, options.ackTimeoutMs), () => {
      const [oldest] = this.#sentAt.values();
      // The command that this timer was set for has been acknowledged.
      if (oldest !== sentAt) {
        this.#armAckTimer();
        return;
      }
      counters.ackTimeouts += 1;
      this.#warn('an MQTT client was disconnected', { reason: 'no acknowledgement within ackTimeout' });
      this.#disconnect('keep-alive', 'silent');
    });
  }

  /** The highest QoS of the matching filters; `undefined` if none matches. */
  #findQos(topic: string): 0 | 1 | undefined {
    const levels = topic.split('/');
    let best: 0 | 1 | undefined;
    for (const { levels: filter, qos } of this.#filters.values()) {
      if ((best === undefined || qos > best) && levelsCover(filter, levels)) best = qos;
    }
    return best;
  }

  #onSubscribe({ packetId, filters, properties }: SubscribePacket): void {
    const { terms, connection, options } = this.#deps;
    if (properties.subscriptionIds !== undefined) {
      this.#violate('identifier-unsupported');
      return;
    }
    if (filters.length > options.filtersMax) {
      this.#violate('quota');
      return;
    }
    const resultCodes = filters.map(({ filter, qos: requested }) => {
      const qos = requested === 0 ? 0 : 1;
      const refusal = this.#grant(filter, qos);
      if (refusal === undefined) return qos;
      // The device layer has already logged an unauthorized filter.
      if (refusal !== 'not-authorized') {
        this.#warn('an MQTT client may not subscribe to a filter', { filter: filter.slice(0, 200), reason: refusal });
      }
      return reasonCodes[refusal];
    });
    connection.send(writeSuback(terms.level, packetId, resultCodes));
  }

  /** Adds a subscription. Returns the reason if it is refused, or else `undefined`. */
  #grant(filter: string, qos: 0 | 1): MqttReason | undefined {
    const { options } = this.#deps;
    if (!isTopicFilter(filter)) return 'filter-invalid';
    if (filter.startsWith('$share/')) return 'shared-unsupported';
    if (!this.#filters.has(filter) && this.#filters.size >= options.filtersMax) return 'quota';
    const outcome: SubscribeOutcome = this.#handlers?.onSubscribe(filter) ?? 'overloaded';
    if (outcome !== 'granted') return outcome === 'overloaded' ? 'quota' : outcome;
    this.#filters.set(filter, { levels: filter.split('/'), qos });
    return undefined;
  }

  #onUnsubscribe({ packetId, filters }: UnsubscribePacket): void {
    const resultCodes = filters.map((filter) => {
      if (!this.#filters.delete(filter)) return codes.noSubscription;
      this.#handlers?.onUnsubscribe(filter);
      return codes.success;
    });
    this.#deps.connection.send(writeUnsuback(this.#deps.terms.level, packetId, resultCodes));
  }

  #onDisconnect(code: number): void {
    // With the code 0x04 the client requests that its will is published (MQTT 5, 3.14.2.1).
    this.#end(code === 0 ? 'left' : 'lost');
    this.#deps.connection.end();
  }

  #findSendError(message: TransportMessage, qos: 0 | 1 | undefined): ClusterError | undefined {
    const { connection, terms, counters } = this.#deps;
    if (this.#hasEnded || connection.closed) {
      return new ClusterError('unavailable', `client ${this.clientId} is not connected`);
    }
    if (qos === undefined) {
      return new ClusterError('unavailable', `client ${this.clientId} did not subscribe to ${message.topic}`);
    }
    const headers = headersSizeMax(message.headers);
    if (headers > headersBytesMax) return new ClusterError('too-large', `headers beyond ${headersBytesMax} bytes`);
    if (message.payload.length + 3 * message.topic.length + headers + packetOverheadBytes > terms.packetBytesMax) {
      const why = `client ${this.clientId} accepts packets of up to ${terms.packetBytesMax} bytes`;
      return new ClusterError('too-large', why);
    }
    if (!connection.isFull) return undefined;
    counters.outgoingDropped += 1;
    return new ClusterError('overloaded', `client ${this.clientId} does not read its messages`);
  }

  /** Writes a PUBLISH. The packet identifier 0 means QoS 0. */
  #publish({ topic, payload, headers, retain = false }: TransportMessage, packetId: number): void {
    const { connection, terms } = this.#deps;
    const qos = packetId === 0 ? 0 : 1;
    const message = new Message({
      topic,
      payload,
      qos,
      retain,
      properties: { userProperties: Object.entries(headers) },
    });
    connection.send(
      writePublish(terms.level, message, {
        qos,
        packetId,
        retain,
        dup: false,
        subscriberProperties: undefined,
        omitTopic: false,
      }),
    );
  }

  #violate(reason: MqttReason): void {
    const { counters } = this.#deps;
    if (this.#hasEnded) return;
    if (reason === 'too-large') counters.tooLarge += 1;
    else counters.malformed += 1;
    this.onFramingError(reason);
  }

  /** Logs only once per connection, because a device sends all its messages in the same way. */
  #onIgnored(topic: string, part: string): void {
    if (this.#hasLoggedIgnoredPart) return;
    this.#hasLoggedIgnoredPart = true;
    this.#warn('a part of an MQTT message was ignored', { topic: topic.slice(0, 200), part });
  }

  #warn(message: string, fields: Readonly<Record<string, string>>): void {
    const { log, options } = this.#deps;
    const sizeMax =
      fields['reason'] === 'too-large'
        ? { packetBytesMax: options.packetBytesMax, todo: 'send less, or raise packetMax' }
        : {};
    log.warn(message, { clientId: this.clientId, remote: this.remote, ...fields, ...sizeMax });
  }

  /** Closes the connection from this side. An MQTT 5 client gets `reason`, and the handlers get `endReason`. */
  #disconnect(reason: MqttReason, endReason: DisconnectReason): void {
    if (this.#hasEnded) return;
    const { connection, terms } = this.#deps;
    const code = reasonCodes[reason];
    if (!isDisconnectOmitted(terms, code)) connection.send(writeReason('disconnect', code));
    this.#end(endReason);
    // A client that does not read would delay a graceful close.
    if (endReason === 'silent') connection.destroy();
    else connection.end();
  }

  #end(endReason: DisconnectReason): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.#deps.onEnded(this);
    this.#cancelAckTimer?.();
    this.#window.end();
    // `left` is a normal DISCONNECT, which discards the will.
    if (endReason !== 'left') this.#deliverWill(endReason === 'stopping');
    this.#handlers?.onClosed(endReason);
  }

  #deliverWill(isForcedWill: boolean): void {
    const { will, counters } = this.#deps;
    if (will === undefined) return;
    const { retain = false, ...message } = will;
    if (retain) counters.retainIgnored += 1;
    // Nobody waits for the outcome of a will.
    Promise.resolve(this.#deliver(isForcedWill ? { ...message, isForcedWill } : message)).catch(() => undefined);
  }
}

/** Size of the fixed header, length fields and packet identifier of a PUBLISH. */
const packetOverheadBytes = 16;

/** The largest size of headers in a packet: three bytes for each UTF-16 unit, and five bytes around each pair. */
function headersSizeMax(headers: Readonly<Record<string, string>>): number {
  let size = 0;
  for (const [name, value] of Object.entries(headers)) size += 3 * (name.length + value.length) + 5;
  return size;
}
