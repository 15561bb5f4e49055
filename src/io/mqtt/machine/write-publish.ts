import { ByteWriter, emptyBytes } from '../../../base/bytes.js';
import { textInto, utf8Length } from '../../../base/text.js';
import type { Message } from './message.js';
import type { MqttLevel, Properties, Qos } from './packets.js';
import { putVariable, variableLength, writeProperties } from './write-packet.js';
import { shortLivedBytes } from './short-lived-bytes.js';

/** What one subscriber gets beside the message itself. */
export interface PublishFields {
  readonly qos: Qos;
  /** 0 for QoS 0. */
  readonly packetId: number;
  readonly dup: boolean;
  readonly retain: boolean;
  /** Properties that only this subscriber gets: subscription identifiers, an alias, the rest of the expiry. */
  readonly own: Properties | undefined;
  /** The client knows the topic by its alias. */
  readonly omitTopic: boolean;
}

/**
 * Writes PUBLISH. Several subscribers of a message share its bytes: at QoS 0 the packet itself, above it a template in which only the head and the packet
 * identifier differ.
 */
export function writePublish(level: MqttLevel, message: Message, fields: PublishFields): Uint8Array {
  const { qos, packetId, own, omitTopic } = fields;
  const head = toHead(fields);
  const { templates } = message;
  if (templates === undefined || own !== undefined || omitTopic) {
    return build(level, message, { head, packetId, own, topic: omitTopic ? '' : message.topic, hasPayload: true });
  }
  const template = (templates[toTemplateIndex(level, qos)] ??= buildTemplate(level, message, qos));
  return head === 0x30 ? template : copyTemplate(template, head, packetId);
}

/** A shorter message is copied for each subscriber faster than it is written in two parts. */
const sharedBytesMin = 2048;
/** The places in `templates` behind the four templates: the long end of each, and the payload. */
const [firstEndIndex, payloadIndex] = [4, 8];

/**
 * Writes a long message for one of several subscribers: its own first bytes, and the rest, which they all share. Returns `undefined` if `writePublish` costs
 * no more. `message` is `routed`, or what a tenant sees of it.
 */
export function splitPublish(
  level: MqttLevel,
  message: Message,
  fields: PublishFields,
  routed: Message,
): readonly [Uint8Array, Uint8Array] | undefined {
  const { templates, payload, propertyBytes } = routed;
  if (templates === undefined || payload.length + propertyBytes < sharedBytesMin) return undefined;
  const { qos, packetId, own, omitTopic } = fields;
  const head = toHead(fields);
  if (message !== routed || own !== undefined || omitTopic) {
    const first = build(level, message, {
      head,
      packetId,
      own,
      topic: omitTopic ? '' : message.topic,
      hasPayload: false,
    });
    return [first, (templates[payloadIndex] ??= new Uint8Array(payload))];
  }
  if (head === 0x30) return undefined;
  const index = toTemplateIndex(level, qos);
  const template = (templates[index] ??= buildTemplate(level, message, qos));
  const firstLength = findTopicEnd(template) + (qos === 0 ? 0 : 2);
  const rest = (templates[firstEndIndex + index] ??= template.subarray(firstLength));
  return [copyTemplate(template.subarray(0, firstLength), head, packetId), rest];
}

function toHead({ qos, dup, retain }: PublishFields): number {
  return 0x30 | (dup ? 8 : 0) | (qos << 1) | (retain ? 1 : 0);
}

function toTemplateIndex(level: MqttLevel, qos: Qos): number {
  return (level === 5 ? 2 : 0) + (qos === 0 ? 0 : 1);
}

function buildTemplate(level: MqttLevel, message: Message, qos: Qos): Uint8Array {
  const parts = { head: qos === 0 ? 0x30 : 0x32, packetId: 1, own: undefined, topic: message.topic, hasPayload: true };
  // A copy, because a message can wait in queues for long.
  return build(level, message, parts).slice();
}

function copyTemplate(template: Uint8Array, head: number, packetId: number): Uint8Array {
  const bytes = shortLivedBytes(template.length);
  bytes.set(template);
  bytes[0] = head;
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
  /** Without it, the bytes end where the payload begins. */
  readonly hasPayload: boolean;
}

function build(level: MqttLevel, message: Message, { head, packetId, own, topic, hasPayload }: Parts): Uint8Array {
  const { payload } = message;
  const properties = level === 5 ? propertiesOf(message, own) : emptyBytes;
  const topicBytes = utf8Length(topic);
  const idBytes = (head & 6) === 0 ? 0 : 2;
  const length = 2 + topicBytes + idBytes + properties.length + payload.length;
  const bytes = shortLivedBytes(1 + variableLength(length) + length - (hasPayload ? 0 : payload.length));
  bytes[0] = head;
  let at = putVariable(bytes, 1, length);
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
  // Without properties their length is 0, as new bytes are.
  if (properties.length > 1) bytes.set(properties, at);
  if (hasPayload) bytes.set(payload, at + properties.length);
  return bytes;
}

/** A short ASCII topic is faster to write without the encoder. */
function putTopic(bytes: Uint8Array, start: number, topic: string, topicBytes: number): void {
  if (topicBytes !== topic.length || topicBytes > 64) {
    textInto(topic, bytes.subarray(start, start + topicBytes));
    return;
  }
  for (let index = 0; index < topicBytes; index += 1) bytes[start + index] = topic.charCodeAt(index);
}

const writer = new ByteWriter(512);
const noPropertyBytes = Uint8Array.of(0);

function propertiesOf({ properties }: Message, own: Properties | undefined): Uint8Array {
  if (properties === undefined && own === undefined) return noPropertyBytes;
  writer.reset();
  writeProperties(writer, { ...properties, ...own });
  // Used before anything else is written.
  return writer.view();
}
