/**
 * Encodes the PUBLISH packets that the broker sends, so that a message with many subscribers is not encoded for each. A
 * *template* is the whole encoded packet, cached on the message: one for MQTT 3 and one for MQTT 5, each with and
 * without a packet identifier. `head` is the first byte of a packet, and 0x30 is a PUBLISH with QoS 0 and no flags.
 */
import { ByteWriter, emptyBytes } from '../../../base/bytes.ts';
import { textInto, utf8Length } from '../../../base/text.ts';
import type { Message } from './message.ts';
import type { MqttLevel, Properties, Qos } from './packets.ts';
import { putVariableInteger, variableIntegerLength, writeProperties } from './write-packet.ts';
import { shortLivedBytes } from './short-lived-bytes.ts';

/** The fields of a PUBLISH that differ between the subscribers of a message. */
export interface PublishFields {
  readonly qos: Qos;
  /** Packet identifier, or 0 at QoS 0. */
  readonly packetId: number;
  readonly dup: boolean;
  readonly retain: boolean;
  /**
   * Properties for this subscriber only: subscription identifiers, a topic alias, and the remaining expiry interval.
   */
  readonly subscriberProperties: Properties | undefined;
  /** True if the topic is omitted because the client already knows its alias. */
  readonly omitTopic: boolean;
}

/**
 * Writes PUBLISH. A message with several subscribers caches its encoding in `templates`. A plain QoS 0 packet is shared
 * as is. Otherwise the template is copied, and its first byte and packet identifier are patched.
 */
export function writePublish(level: MqttLevel, message: Message, fields: PublishFields): Uint8Array {
  const { qos, packetId, subscriberProperties, omitTopic } = fields;
  const head = toHead(fields);
  const { templates } = message;
  if (templates === undefined || subscriberProperties !== undefined || omitTopic) {
    return build(level, message, {
      head,
      packetId,
      own: subscriberProperties,
      topic: omitTopic ? '' : message.topic,
      hasPayload: true,
    });
  }
  const template = (templates[toTemplateIndex(level, qos)] ??= buildTemplate(level, message, qos));
  return head === 0x30 ? template : copyTemplate(template, head, packetId);
}

/**
 * Smallest message that `splitPublish` splits. Copying a smaller one for each subscriber is faster than writing two
 * parts.
 */
const sharedBytesMin = 2048;
/**
 * Indexes in the cache `Message.templates`. Entries 0 to 3 are the four templates (see `toTemplateIndex`). Entries 4 to
 * 7 are their tails, which follow the packet identifier and are the same for all subscribers. Entry 8 is a copy of the
 * payload.
 */
const [firstTailIndex, payloadIndex] = [4, 8];

/**
 * Writes a large PUBLISH as two parts, so that its payload is not copied for each subscriber: a prefix for this
 * subscriber, and a tail that all subscribers share. Returns `undefined` if `writePublish` is at least as cheap.
 *
 * `original` is the message as it was published, and holds the cache. `message` is what this subscriber gets. It is the
 * same object, except for a client of a tenant (a customer who shares the cluster), which gets its own view of the
 * message with the same payload.
 */
export function splitPublish(
  level: MqttLevel,
  message: Message,
  fields: PublishFields,
  original: Message,
): readonly [Uint8Array, Uint8Array] | undefined {
  const { templates, payload, propertyBytes } = original;
  if (templates === undefined || payload.length + propertyBytes < sharedBytesMin) return undefined;
  const { qos, packetId, subscriberProperties, omitTopic } = fields;
  const head = toHead(fields);
  if (message !== original || subscriberProperties !== undefined || omitTopic) {
    const prefix = build(level, message, {
      head,
      packetId,
      own: subscriberProperties,
      topic: omitTopic ? '' : message.topic,
      hasPayload: false,
    });
    return [prefix, (templates[payloadIndex] ??= new Uint8Array(payload))];
  }
  // A plain QoS 0 packet needs no change per subscriber, so `writePublish` shares the whole template.
  if (head === 0x30) return undefined;
  const index = toTemplateIndex(level, qos);
  const template = (templates[index] ??= buildTemplate(level, message, qos));
  const prefixLength = findTopicEnd(template) + (qos === 0 ? 0 : 2);
  const tail = (templates[firstTailIndex + index] ??= template.subarray(prefixLength));
  return [copyTemplate(template.subarray(0, prefixLength), head, packetId), tail];
}

function toHead({ qos, dup, retain }: PublishFields): number {
  return 0x30 | (dup ? 8 : 0) | (qos << 1) | (retain ? 1 : 0);
}

function toTemplateIndex(level: MqttLevel, qos: Qos): number {
  return (level === 5 ? 2 : 0) + (qos === 0 ? 0 : 1);
}

function buildTemplate(level: MqttLevel, message: Message, qos: Qos): Uint8Array {
  const parts = { head: qos === 0 ? 0x30 : 0x32, packetId: 1, own: undefined, topic: message.topic, hasPayload: true };
  // `build` allocates from a shared block of memory. Copy the template out of it, or a message that stays queued would
  // keep the whole block alive.
  return build(level, message, parts).slice();
}

function copyTemplate(template: Uint8Array, head: number, packetId: number): Uint8Array {
  const bytes = shortLivedBytes(template.length);
  bytes.set(template);
  bytes[0] = head;
  // The mask 6 selects the QoS bits. A QoS 0 packet has no packet identifier.
  if ((head & 6) === 0) return bytes;
  const at = findTopicEnd(bytes);
  bytes[at] = packetId >>> 8;
  bytes[at + 1] = packetId;
  return bytes;
}

function findTopicEnd(bytes: Uint8Array): number {
  let at = 1;
  while ((bytes[at] ?? 0) >= 0x80) at += 1;
  return at + 3 + (bytes[at + 1] ?? 0) * 0x100 + (bytes[at + 2] ?? 0);
}

interface Parts {
  readonly head: number;
  readonly packetId: number;
  readonly own: Properties | undefined;
  readonly topic: string;
  /** If false, the payload is counted in the length but not written. */
  readonly hasPayload: boolean;
}

function build(
  level: MqttLevel,
  message: Message,
  { head, packetId, own: subscriberProperties, topic, hasPayload }: Parts,
): Uint8Array {
  const { payload } = message;
  const properties = level === 5 ? propertiesOf(message, subscriberProperties) : emptyBytes;
  const topicBytes = utf8Length(topic);
  const idBytes = (head & 6) === 0 ? 0 : 2;
  const length = 2 + topicBytes + idBytes + properties.length + payload.length;
  const bytes = shortLivedBytes(1 + variableIntegerLength(length) + length - (hasPayload ? 0 : payload.length));
  bytes[0] = head;
  let at = putVariableInteger(bytes, 1, length);
  bytes[at] = topicBytes >>> 8;
  bytes[at + 1] = topicBytes;
  at += 2;
  putTopic(bytes, at, topic, topicBytes);
  at += topicBytes;
  if (idBytes > 0) {
    bytes[at] = packetId >>> 8;
    bytes[at + 1] = packetId;
    at += 2;
  }
  // An empty property list is a single zero byte, and the buffer is already zeroed.
  if (properties.length > 1) bytes.set(properties, at);
  if (hasPayload) bytes.set(payload, at + properties.length);
  return bytes;
}

/** Writes the topic at `start`. A short ASCII topic is faster to write without the encoder. */
function putTopic(bytes: Uint8Array, start: number, topic: string, topicBytes: number): void {
  if (topicBytes !== topic.length || topicBytes > 64) {
    textInto(topic, bytes.subarray(start, start + topicBytes));
    return;
  }
  for (let index = 0; index < topicBytes; index += 1) bytes[start + index] = topic.charCodeAt(index);
}

const writer = new ByteWriter(512);
const noPropertyBytes = Uint8Array.of(0);

function propertiesOf({ properties }: Message, subscriberProperties: Properties | undefined): Uint8Array {
  if (properties === undefined && subscriberProperties === undefined) return noPropertyBytes;
  writer.reset();
  writeProperties(writer, { ...properties, ...subscriberProperties });
  // A view of the shared writer is safe, because the caller copies it before the next write.
  return writer.view();
}
