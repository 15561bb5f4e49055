import { generate, parser, type Packet, type UserProperties } from 'mqtt-packet';
import { assert } from '../../../core/assert.js';
import { bytesToText } from '../../../core/text.js';
import { headersBytesMax, headersMax, topicLengthMax, topicSegmentsMax } from '../../../core/limits.js';
import { isWellFormedFilter } from '../../../io/mqtt/machine/topic-filter.js';

/** The supported MQTT versions by their protocol level: 4 is MQTT 3.1.1, 5 is MQTT 5. */
export type MqttVersion = 4 | 5;

/**
 * Reads the packets of one connection. The parser of `mqtt-packet` can read beyond the end of a packet and stores incomplete ones, so it
 * always gets exactly one whole packet. If it throws, the packet is malformed.
 */
export class PacketReader {
  readonly #parser = parser();
  #packet: Packet | undefined;
  #failed = false;

  constructor() {
    this.#parser.on('packet', (packet) => {
      this.#packet = packet;
    });
    this.#parser.on('error', () => {
      this.#failed = true;
    });
  }

  /** Returns the packet. Its payload shares memory with `bytes`. Returns `undefined` if it is malformed; then the reader cannot be used any more. */
  read(bytes: Uint8Array): Packet | undefined {
    this.#packet = undefined;
    try {
      this.#parser.parse(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength));
    } catch {
      // An inner length that points outside of the packet. The caller closes the connection, as for every malformed packet.
      return undefined;
    }
    return this.#failed ? undefined : this.#packet;
  }
}

/** Writes a packet. Throws if the packet is not well formed, which is a fault of this program. */
export function packetToBytes(packet: Packet, version: MqttVersion): Uint8Array {
  const bytes = generate(packet, { protocolVersion: version });
  assert(bytes.length > 0, `a well-formed ${packet.cmd}`);
  return bytes;
}

/**
 * Writes an acknowledgement without a reason code, which is the same in both versions (MQTT 3.1.1 and 5, 3.4 to 3.7). Every message with QoS 1 or 2 needs
 * one, and the generator of `mqtt-packet` would create an event emitter for each.
 */
export function acknowledgementToBytes(cmd: 'puback' | 'pubrec' | 'pubcomp', packetId: number): Uint8Array {
  const bytes = new Uint8Array(4);
  bytes[0] = acknowledgementTypes[cmd];
  bytes[1] = 2;
  bytes[2] = packetId >>> 8;
  bytes[3] = packetId;
  return bytes;
}

const acknowledgementTypes = { puback: 0x40, pubrec: 0x50, pubcomp: 0x70 } as const;

/** The beginning of a PUBLISH. */
export interface PublishStart {
  readonly topic: string;
  readonly qos: 0 | 1 | 2;
  /** 0 for QoS 0. */
  readonly packetId: number;
}

/** Reads the beginning of a PUBLISH that is too large to be read completely. Returns `undefined` for another packet or a malformed one. */
export function readPublishStart(bytes: Uint8Array): PublishStart | undefined {
  const [head = 0] = bytes;
  const qos = toQos((head >> 1) & 3);
  if (head >> 4 !== 3 || qos === undefined) return undefined;
  let at = 1;
  while ((bytes[at] ?? 0) >= 0x80) at += 1;
  const topicAt = at + 3;
  const topicEnd = topicAt + readUint16(bytes, at + 1);
  if (topicEnd + 2 > bytes.length) return undefined;
  const packetId = qos === 0 ? 0 : readUint16(bytes, topicEnd);
  if (qos > 0 && packetId === 0) return undefined;
  return { topic: bytesToText(bytes.subarray(topicAt, topicEnd)), qos, packetId };
}

function readUint16(bytes: Uint8Array, at: number): number {
  return (bytes[at] ?? 0) * 0x100 + (bytes[at + 1] ?? 0);
}

/** A quality of service; `undefined` for any other number. */
export function toQos(value: number): 0 | 1 | 2 | undefined {
  return value === 0 || value === 1 || value === 2 ? value : undefined;
}

/** The bytes of a payload of `mqtt-packet`. */
export function payloadToBytes(payload: string | Uint8Array): Uint8Array {
  return typeof payload === 'string' ? Buffer.from(payload) : payload;
}

/** The same bytes as a `Buffer`, without a copy. */
export function bytesToPayload(bytes: Uint8Array): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/** Whether a packet identifier is valid (MQTT 5, 2.2.1). The parser returns -1 for a missing one. */
export function isPacketId(id: number | undefined): id is number {
  return id !== undefined && id >= 1 && id <= 65_535;
}

/**
 * Whether a text of a packet has no control characters (MQTT 5, 1.5.4) and no U+FFFD. The parser writes U+FFFD in place of invalid UTF-8, and
 * real texts do not contain it.
 */
export function isCleanText(text: string): boolean {
  return !/[\u0000-\u001f\u007f\ufffd]/.test(text);
}

/**
 * Checks the topic of a PUBLISH. `violation`: the rules of MQTT forbid it (3.1.1 and 5, 3.3.2.1 and 4.7), so the connection ends. `refused`: it is allowed, but has
 * control characters or exceeds the limits of our topics. One loop, because every message needs it.
 */
export function judgeTopic(topic: string): 'valid' | 'refused' | 'violation' {
  if (topic === '') return 'violation';
  let levels = 1;
  let isRefused = topic.length > topicLengthMax;
  for (let index = 0; index < topic.length; index += 1) {
    const code = topic.charCodeAt(index);
    // Letters and digits.
    if (code > slash && code < 0x7f) continue;
    if (code === slash) levels += 1;
    else if (code === 0x2b || code === 0x23 || code === 0 || code === 0xfffd) return 'violation';
    else if (code < 0x20 || code === 0x7f) isRefused = true;
  }
  return isRefused || levels > topicSegmentsMax ? 'refused' : 'valid';
}

const slash = 0x2f;

/** Whether a message on a topic can be accepted. */
export function isPublishTopic(topic: string): boolean {
  return judgeTopic(topic) === 'valid';
}

/** Whether a topic filter is well formed (MQTT 5, 4.7.1) and within the limits of our topics. */
export function isTopicFilter(filter: string): boolean {
  return isBounded(filter) && isCleanText(filter) && isWellFormedFilter(filter);
}

/**
 * Converts user properties to headers. If a name appears several times, its last value counts. Properties beyond the limits of headers and
 * properties with control characters are left out; `dropped` counts them. One header stays free, because rules add one.
 */
export function propertiesToHeaders(properties: UserProperties | undefined): {
  readonly headers: Readonly<Record<string, string>>;
  readonly dropped: number;
} {
  if (properties === undefined) return noProperties;
  const kept: [string, string][] = [];
  let bytes = 0;
  let dropped = 0;
  for (const [name, values] of Object.entries(properties)) {
    const value: unknown = Array.isArray(values) ? values.at(-1) : values;
    const size = typeof value === 'string' ? 3 * (name.length + value.length) : 0;
    const fits = kept.length < headersMax - 1 && bytes + size <= headersBytesMax - reservedBytes;
    if (typeof value === 'string' && name !== '' && fits && isCleanText(name) && isCleanText(value)) {
      kept.push([name, value]);
      bytes += size;
    } else dropped += 1;
  }
  return { headers: Object.fromEntries(kept), dropped };
}

const noProperties = { headers: Object.freeze({}), dropped: 0 };

/** Largest size of the header that a rule adds. */
const reservedBytes = 64;

function isBounded(topic: string): boolean {
  if (topic.length === 0 || topic.length > topicLengthMax) return false;
  let levels = 1;
  for (let index = 0; index < topic.length; index += 1) if (topic.charCodeAt(index) === 0x2f) levels += 1;
  return levels <= topicSegmentsMax;
}
