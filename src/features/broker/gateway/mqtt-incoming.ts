import type { MessageOutcome, ResendState, TransportMessage } from '../../devices/api/device.ts';
import type { PacketConnection } from '../../../io/mqtt/packet-owner.ts';
import type { MqttCounters } from './mqtt-counters.ts';
import { bytesToPayload, classifyTopic, propertiesToHeaders } from './mqtt-packets.ts';
import { type MqttReason, reasonCodes } from './mqtt-reasons.ts';
import type { FrameAction } from '../../../io/mqtt/machine/packet-framer.ts';
import { PacketIdSet } from './packet-id-set.ts';
import type { MqttLevel, PublishPacket } from '../../../io/mqtt/machine/packets.ts';
import { readPublishStart } from '../../../io/mqtt/machine/read-packet.ts';
import { codes } from '../../../io/mqtt/machine/reason-codes.ts';
import { writeAcknowledgement } from '../../../io/mqtt/machine/write-packet.ts';

export interface IncomingDeps {
  readonly connection: PacketConnection;
  readonly counters: MqttCounters;
  /** The protocol level: 4 is MQTT 3.1.1, and 5 is MQTT 5. */
  readonly version: MqttLevel;
  /** Maximum number of messages that may wait for their acknowledgement. */
  readonly inFlightMax: number;
  /**
   * Passes a message on to be decoded and published. Its outcome decides the acknowledgement: `taken` is a success, and
   * `retry` withholds it.
   */
  readonly deliver: (message: TransportMessage) => MessageOutcome | Promise<MessageOutcome>;
  /** Closes the connection because of a protocol violation. */
  readonly violate: (reason: MqttReason) => void;
  /** Closes the connection because a message cannot be accepted now, so that the client resends it. */
  readonly postpone: () => void;
  /** Reports a message that can never be accepted. */
  readonly onRefused: (topic: string, reason: MqttReason) => void;
  /** Reports a part of a message that is ignored. */
  readonly onIgnored: (topic: string, part: string) => void;
}

/**
 * Receives the messages of one client of the MQTT gateway, the small listener that only connects devices, and
 * acknowledges them (MQTT 3.1.1 and 5, 4.3). With QoS 2 it remembers the packet identifier from PUBLISH to PUBREL, so a
 * duplicate on the same connection is not delivered again.
 *
 * A message that can never be accepted is acknowledged and counted: MQTT 3.1.1 has no way to refuse it, and the client
 * would resend it on each new connection, before all others.
 */
export class MqttIncoming implements ResendState {
  readonly #deps: IncomingDeps;
  /** Packet identifiers of the QoS 2 messages between PUBLISH and PUBREL. */
  readonly #unreleased = new PacketIdSet();
  /**
   * Messages that wait for their acknowledgement. Acknowledgements are sent in message order (4.6), so a duplicate is
   * not acknowledged before its original.
   */
  readonly #waiting: PendingAck[] = [];
  mustResend = false;

  constructor(deps: IncomingDeps) {
    this.#deps = deps;
  }

  onPublish(packet: PublishPacket): FrameAction {
    const { topic, qos, packetId } = packet;
    const verdict = classifyTopic(topic);
    const violation = verdict === 'violation' ? 'topic-invalid' : this.#findViolation(packet);
    if (violation !== undefined) {
      this.#deps.violate(violation);
      return 'stop';
    }
    if (qos === 2) {
      if (this.#unreleased.has(packetId)) return this.#acknowledgeInOrder(packetId, qos, 'taken');
      this.#unreleased.add(packetId);
    }
    this.#deps.counters.messagesIn += 1;
    if (verdict === 'valid') return this.#deliver(packet);
    this.#deps.onRefused(topic, 'topic-invalid');
    return this.#acknowledgeInOrder(packetId, qos, 'topic-invalid');
  }

  /** Handles a PUBREL: the client has received the PUBREC and will not resend the message. */
  onPubrel(packetId: number): void {
    const { connection, version, violate } = this.#deps;
    if (packetId === 0) {
      violate('protocol-error');
      return;
    }
    const isKnown = this.#unreleased.delete(packetId);
    connection.send(writeAcknowledgement('pubcomp', packetId, isKnown || version === 4 ? 0 : codes.packetIdUnknown));
  }

  /** Handles a packet that was skipped because it exceeds the size limit. `start` holds its first bytes. */
  onLarge(start: Uint8Array): FrameAction {
    const publish = readPublishStart(start, true);
    if (publish === undefined) {
      this.#deps.violate('too-large');
      return 'stop';
    }
    const { topic, qos, packetId } = publish;
    this.#deps.counters.messagesIn += 1;
    this.#deps.onRefused(topic, 'too-large');
    if (qos === 2) this.#unreleased.add(packetId);
    return this.#acknowledgeInOrder(packetId, qos, 'payload-invalid');
  }

  #deliver(packet: PublishPacket): FrameAction {
    const { counters, deliver, onIgnored } = this.#deps;
    const { topic, qos, packetId } = packet;
    if (packet.retain) {
      counters.retainIgnored += 1;
      onIgnored(topic, 'the retain flag');
    }
    const { headers, dropped } = propertiesToHeaders(packet.properties.userProperties);
    counters.headersDropped += dropped;
    if (dropped > 0) onIgnored(topic, 'user properties above the limits of an event');
    const resends = qos > 0 ? this : undefined;
    const outcome = deliver({ topic, payload: bytesToPayload(packet.payload), qos, headers, resends });
    if (typeof outcome === 'string') return this.#acknowledgeInOrder(packetId, qos, outcome);
    const waiting = { packetId, qos, outcome: undefined };
    void this.#acknowledgeWhenResolved(waiting, outcome);
    return this.#queueAck(waiting);
  }

  #acknowledgeInOrder(packetId: number, qos: 0 | 1 | 2, outcome: MessageOutcome): FrameAction {
    const canSendNow = qos === 0 || this.#waiting.length === 0;
    return canSendNow ? this.#acknowledge(packetId, qos, outcome) : this.#queueAck({ packetId, qos, outcome });
  }

  #queueAck(waiting: PendingAck): FrameAction {
    const { version, inFlightMax } = this.#deps;
    this.#waiting.push(waiting);
    // MQTT 3.1.1 has no Receive Maximum, so reading pauses at the limit instead. An MQTT 5 client is held to it by
    // `#findViolation`, but that does not count QoS 0 messages, so its reading pauses at twice the limit.
    return this.#waiting.length >= (version === 4 ? 1 : 2) * inFlightMax ? 'wait' : 'more';
  }

  /** Checks a PUBLISH against the protocol and the limits that the CONNACK announced. */
  #findViolation({ qos, properties }: PublishPacket): MqttReason | undefined {
    const { version, inFlightMax } = this.#deps;
    if (properties.topicAlias !== undefined) return 'topic-alias';
    if (qos === 0) return undefined;
    // Only MQTT 5 clients know the maximum. QoS 2 messages count until PUBCOMP.
    if (version === 4) return undefined;
    const inFlight = this.#waiting.filter((waiting) => waiting.qos === 1).length + this.#unreleased.size;
    return inFlight >= inFlightMax ? 'receive-maximum' : undefined;
  }

  async #acknowledgeWhenResolved(waiting: PendingAck, outcome: Promise<MessageOutcome>): Promise<void> {
    let settled: MessageOutcome = 'retry';
    try {
      settled = await outcome;
    } catch {
      // `deliver` must not reject. If it does, the message may be lost, so the outcome stays `retry`.
    }
    waiting.outcome = settled;
    for (let first = this.#waiting[0]; first?.outcome !== undefined; first = this.#waiting[0]) {
      this.#waiting.shift();
      this.#acknowledge(first.packetId, first.qos, first.outcome);
    }
    this.#deps.connection.proceed();
  }

  #acknowledge(packetId: number, qos: 0 | 1 | 2, outcome: MessageOutcome): FrameAction {
    const { counters, connection, version } = this.#deps;
    if (outcome !== 'taken' && outcome !== 'no-subscribers') counters.messagesRefused += 1;
    if (qos === 0 || connection.closed) return 'more';
    if (outcome === 'retry' || (outcome === 'overloaded' && version === 4)) {
      this.#deps.postpone();
      return 'stop';
    }
    const code = version === 4 ? 0 : outcomeCodes[outcome];
    // After a refusal the client sends no PUBREL (MQTT 5, 4.3.3).
    if (qos === 2 && code >= 0x80) this.#unreleased.delete(packetId);
    connection.send(writeAcknowledgement(qos === 1 ? 'puback' : 'pubrec', packetId, code));
    return 'more';
  }
}

interface PendingAck {
  readonly packetId: number;
  readonly qos: 0 | 1 | 2;
  /** The result of `deliver`, or `undefined` while it is pending. */
  outcome: MessageOutcome | undefined;
}

/** The reason codes of PUBACK and PUBREC (MQTT 5, 3.4.2.1). */
const outcomeCodes: Readonly<Record<MessageOutcome, number>> = {
  taken: 0,
  'no-subscribers': codes.noSubscribers,
  overloaded: reasonCodes.quota,
  retry: reasonCodes.quota,
  'not-authorized': reasonCodes['not-authorized'],
  'topic-invalid': reasonCodes['topic-invalid'],
  'payload-invalid': reasonCodes['payload-invalid'],
};
