/**
 * The binary form in which MQTT messages are sent to slots and stored there. A slot is the replicated unit that keeps
 * the sessions and retained messages of some client ids and topics.
 */
import { assert } from '../../../../base/assert.ts';
import { toMonotonicMs } from '../../../../base/clock.ts';
import { Message, type MessageFields } from '../../../../io/mqtt/machine/message.ts';
import { noProperties, type Qos } from '../../../../io/mqtt/machine/packets.ts';
import { readProperties } from '../../../../io/mqtt/machine/read-properties.ts';
import { writeProperties } from '../../../../io/mqtt/machine/write-packet.ts';
import { decode, encode, flag, type Layout, oneOf, optional, text, view, uint } from './layout.ts';

export const qosLayout: Layout<Qos> = oneOf<Qos>(0, 1, 2);

const time = optional(uint);

const layout: Layout<MessageFields> = {
  write: (writer, message) => {
    writer.text(message.topic);
    writer.block(message.payload);
    qosLayout.write(writer, message.qos);
    flag.write(writer, message.retain);
    writer.text(message.publisher ?? '');
    time.write(writer, message.expiresAt);
    if (message.properties === undefined) writer.u8(0);
    else writeProperties(writer, message.properties);
    // `retainer` is the user whose quota pays for a retained message. It is optional, so it comes last.
    if (message.retainer !== undefined) writer.text(message.retainer);
  },
  read: (reader) => {
    const topic = text.read(reader);
    const payload = view.read(reader);
    const qos = qosLayout.read(reader);
    const retain = flag.read(reader);
    const publisher = text.read(reader);
    const expiryMs = time.read(reader);
    // `readProperties` returns a string if the properties are invalid. That can happen when a program has published the
    // message with headers that MQTT forbids. Such a message is delivered without its properties.
    const parsedProperties = readProperties(reader, 'publish');
    const retainer = typeof parsedProperties === 'string' || reader.remaining === 0 ? undefined : text.read(reader);
    // Skip any fields that a later release has appended.
    reader.rest();
    const properties =
      typeof parsedProperties === 'string' || parsedProperties === noProperties ? undefined : parsedProperties;
    return {
      topic,
      payload,
      qos,
      retain,
      publisher,
      retainer,
      properties,
      expiresAt: expiryMs === undefined ? expiryMs : toMonotonicMs(expiryMs),
    };
  },
};

/**
 * Encodes a message for a slot. Its expiry is stored as wall time, so that any node can read it. `offsetMs` is the wall
 * time minus the time of the clock that `expiresAt` uses, so it is 0 if that is already wall time.
 */
export function messageToBytes(message: MessageFields, offsetMs: number): Uint8Array {
  return encode(layout, shiftExpiry(message, offsetMs));
}

/** The reverse of `messageToBytes`; `undefined` if the bytes are malformed. The payload shares their memory. */
export function bytesToMessage(bytes: Uint8Array, offsetMs: number): Message | undefined {
  const fields = decode(layout, bytes);
  return fields === undefined ? undefined : new Message(shiftExpiry(fields, -offsetMs));
}

const publisherLayout: Layout<string> = {
  write: () => assert(false, 'a whole message to write'),
  read: (reader) => {
    text.read(reader);
    view.read(reader);
    qosLayout.read(reader);
    flag.read(reader);
    const publisher = text.read(reader);
    reader.rest();
    return publisher;
  },
};

/** Reads only the publisher, because a will can have thousands of properties. */
export function findPublisher(bytes: Uint8Array): string | undefined {
  return decode(publisherLayout, bytes);
}

const topicLayout: Layout<string> = {
  write: () => assert(false, 'a whole message to write'),
  read: (reader) => {
    const topic = text.read(reader);
    reader.rest();
    return topic;
  },
};

export function findTopic(bytes: Uint8Array): string | undefined {
  return decode(topicLayout, bytes);
}

/**
 * Returns the message with a user property that the broker sets. A property of that name from the client is removed.
 */
export function withUserProperty(message: MessageFields, name: string, value: string): Message {
  const others = message.properties?.userProperties?.filter(([other]) => other !== name) ?? [];
  return new Message({ ...message, properties: { ...message.properties, userProperties: [...others, [name, value]] } });
}

function shiftExpiry(message: MessageFields, byMs: number): MessageFields {
  if (message.expiresAt === undefined) return message;
  return { ...message, expiresAt: toMonotonicMs(Math.max(0, Math.floor(message.expiresAt + byMs))) };
}
