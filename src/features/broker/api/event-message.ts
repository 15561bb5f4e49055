/**
 * Converts between MQTT messages and bus events, for the broker and for MQTT bridges. The payload is the event's value.
 * QoS, the retain flag and the MQTT 5 properties travel in headers whose names begin with `mqtt-`, and user properties
 * become ordinary headers. A _program_ is application code that uses the bus directly.
 */
import { emptyBytes } from '../../../base/bytes.ts';
import { after, type MonotonicMs } from '../../../base/clock.ts';
import { dataDepthMax, isStringLike } from '../../../base/data.ts';
import { headersBytesMax, headersMax, waitMaxMs } from '../../../base/limits.ts';
import { toOwnName } from '../../../base/tenant-names.ts';
import { stringify } from '../../../base/plain-json.ts';
import { textToBytes, utf8Length } from '../../../base/text.ts';
import { Message } from '../../../io/mqtt/machine/message.ts';
import type { MessageProperties, Qos, UserProperty } from '../../../io/mqtt/machine/packets.ts';
import type { BusEvent, PublishOptions } from '../../../cluster/bus/api.ts';
import { traceTopicHeader } from '../../../io/metrics/tracing.ts';
import { isSystemHeader, retainerHeader } from '../../../cluster/access/system-names.ts';

/**
 * The bus group through which exactly one broker receives each message of a program. Messages of MQTT clients are
 * published with this group excluded, because their own broker already has them.
 */
export const intakeGroup = 'mqtt-intake';
const exceptGroups = [intakeGroup];

/**
 * Returns the publish options of the event for a message, or `undefined` if its properties exceed the header limits.
 */
export function messageToOptions(message: Message, now: MonotonicMs): PublishOptions | undefined {
  const { qos, retain, properties, expiresAt } = message;
  if (properties === undefined && expiresAt === undefined) {
    return sharedOptions[qos + (retain ? 3 : 0)];
  }
  const headers = { ...sharedOptions[qos + (retain ? 3 : 0)]?.headers, ...propertiesToHeaders(properties ?? {}) };
  if (!isWithinLimits(headers)) return undefined;
  if (expiresAt === undefined) return { headers, exceptGroups };
  const ttlMs = Math.min(waitMaxMs, Math.max(0, Math.round(expiresAt - now)));
  return { headers: { ...headers, 'mqtt-expiry-ms': String(ttlMs) }, ttlMs, exceptGroups };
}

/**
 * Adds the id and the publisher to a message that any node may publish, possibly twice: a will, or a QoS 2 message of a
 * persistent session.
 */
export function withMessageId(options: PublishOptions, id: string, publisher: string): PublishOptions {
  const headers = { ...options.headers, 'mqtt-id': id, 'mqtt-publisher': publisher };
  return isWithinLimits(headers) ? { ...options, headers } : options;
}

/** Converts a client id to the value of the header `mqtt-publisher`. */
export function toPublisher(clientId: string): string {
  return toOwnName(clientId).slice(0, publisherLengthMax);
}

/** Maximum length of `mqtt-publisher`. A longer id would leave no space for other headers. */
const publisherLengthMax = 256;

/** Adds the header `mqtt-publisher`, if the message is from a client and the header fits. */
export function withPublisher(options: PublishOptions, { publisher }: Message): PublishOptions {
  const headers = { ...options.headers, 'mqtt-publisher': toPublisher(publisher) };
  return publisher !== '' && isWithinLimits(headers) ? { ...options, headers } : options;
}

/** Preallocated options, indexed by QoS, plus 3 with the retain flag. */
const sharedOptions: readonly PublishOptions[] = [
  { exceptGroups },
  { headers: { 'mqtt-qos': '1' }, exceptGroups },
  { headers: { 'mqtt-qos': '2' }, exceptGroups },
  { headers: { 'mqtt-retain': '1' }, exceptGroups },
  { headers: { 'mqtt-qos': '1', 'mqtt-retain': '1' }, exceptGroups },
  { headers: { 'mqtt-qos': '2', 'mqtt-retain': '1' }, exceptGroups },
];

/** Converts the properties of a message to event headers. */
export function propertiesToHeaders(properties: MessageProperties): Record<string, string> {
  const { payloadFormat, contentType, responseTopic, correlationData, userProperties = [] } = properties;
  const headers: Record<string, string> = Object.fromEntries(userProperties.filter(([name]) => !isReserved(name)));
  if (!fitsPlainHeaders(userProperties)) headers['mqtt-user-properties'] = JSON.stringify(userProperties);
  if (payloadFormat !== undefined) headers['mqtt-payload-format'] = String(payloadFormat);
  if (contentType !== undefined) headers['mqtt-content-type'] = contentType;
  if (responseTopic !== undefined) headers['mqtt-response-topic'] = responseTopic;
  if (correlationData !== undefined) headers['mqtt-correlation-data'] = bytesToHex(correlationData);
  return headers;
}

/**
 * Whether a name is reserved for scalebus. A user property with such a name does not become a header, but MQTT
 * subscribers still get it.
 */
function isReserved(name: string): boolean {
  return name.startsWith('mqtt-') || isSystemHeader(name, 'client');
}

/**
 * Whether plain headers can represent the user properties. False if that would lose their order or a repeated name, or
 * collide with a reserved header.
 */
function fitsPlainHeaders(properties: readonly UserProperty[]): boolean {
  const names = new Set(properties.map(([name]) => name));
  if (names.size !== properties.length) return false;
  // An object would reorder keys that are integers, and would not store `__proto__`.
  return properties.every(([name]) => !isReserved(name) && !/^\d+$/.test(name) && name !== '__proto__');
}

function isWithinLimits(headers: Readonly<Record<string, string>>): boolean {
  const all = Object.entries(headers);
  let bytes = 0;
  for (const [name, value] of all) bytes += utf8Length(name) + utf8Length(value);
  return all.length <= headersMax && bytes <= headersBytesMax;
}

/** Converts an event from a program or another node to a message. */
export function eventToMessage(event: BusEvent, topic: string, now: MonotonicMs): Message {
  const { headers, value } = event;
  const qos = parseQos(headers['mqtt-qos']);
  const retain = headers['mqtt-retain'] === '1';
  const expiry = Number(headers['mqtt-expiry-ms'] ?? Number.NaN);
  return new Message({
    topic,
    // A QoS 0 message without the retain flag is never stored, so its bytes need no copy.
    payload: qos === 0 && !retain && value instanceof Uint8Array ? value : valueToPayload(value),
    qos,
    retain,
    properties: hasProperties(headers) ? headersToProperties(headers) : undefined,
    expiresAt: expiry >= 0 ? after(now, Math.min(expiry, expiryMaxMs)) : undefined,
    publisher: headers['mqtt-publisher'] ?? '',
    // The account that is charged for storing a retained message.
    retainer: retain ? headers[retainerHeader] : undefined,
  });
}

/** The longest expiry that MQTT can encode. */
const expiryMaxMs = 0xffff_ffff * 1000;

/**
 * Encodes an event's value as a payload. Bytes stay as they are, a string becomes UTF-8, `undefined` becomes empty, and
 * anything else becomes JSON.
 */
export function valueToPayload(value: unknown): Uint8Array {
  // Copy, because the bytes may be a small view of a large buffer.
  if (value instanceof Uint8Array) return new Uint8Array(value);
  if (typeof value === 'string') return textToBytes(value);
  if (isStringLike(value)) return textToBytes(value.toJSON());
  return value === undefined ? emptyBytes : textToBytes(stringify(value));
}

/** Maximum total length of the typed arrays inside an object of an edge. JSON takes a number for each of their items. */
const nestedBytesMax = 1_048_576;

/** Whether an object or array contains so many bytes that `valueToPayload` would take too long. */
export function hasTooManyBytes(value: unknown): boolean {
  return !(value instanceof Uint8Array) && countBytes(value, 0) > nestedBytesMax;
}

/** Counts the elements of all typed arrays inside a value. */
function countBytes(value: unknown, depth: number): number {
  if (typeof value !== 'object' || value === null || depth > dataDepthMax) return 0;
  if (ArrayBuffer.isView(value)) return Number(Reflect.get(value, 'length') ?? 0);
  let count = 0;
  if (Array.isArray(value)) for (let at = 0; at < value.length; at += 1) count += countBytes(value[at], depth + 1);
  else for (const name in value) count += countBytes(Reflect.get(value, name), depth + 1);
  return count;
}

function parseQos(text: string | undefined): Qos {
  if (text === '1') return 1;
  return text === '2' ? 2 : 0;
}

function hasProperties(headers: Readonly<Record<string, string>>): boolean {
  for (const name in headers) if (name !== 'mqtt-qos' && name !== 'mqtt-retain') return true;
  return false;
}

/** Converts event headers to the properties of a message. */
export function headersToProperties(headers: Readonly<Record<string, string>>): MessageProperties | undefined {
  const properties: { -readonly [Name in keyof MessageProperties]: MessageProperties[Name] } = {};
  const user: UserProperty[] = [];
  for (const [name, value] of Object.entries(headers)) {
    // The trace header may name a topic that the client must not see.
    if (name === traceTopicHeader) continue;
    if (!name.startsWith('mqtt-')) user.push([name, value]);
    else if (name === 'mqtt-payload-format' && (value === '0' || value === '1')) {
      properties.payloadFormat = Number(value);
    } else if (name === 'mqtt-content-type') properties.contentType = value;
    else if (name === 'mqtt-response-topic') properties.responseTopic = value;
    else if (name === 'mqtt-correlation-data') properties.correlationData = hexToBytes(value);
  }
  const ordered = parseUserProperties(headers['mqtt-user-properties']) ?? user;
  if (ordered.length > 0) properties.userProperties = ordered;
  return Object.keys(properties).length === 0 ? undefined : properties;
}

/** Parses the header `mqtt-user-properties`. It is validated, because a program can set it to anything. */
function parseUserProperties(text: string | undefined): readonly UserProperty[] | undefined {
  if (text === undefined) return undefined;
  try {
    const parsed: unknown = JSON.parse(text);
    return Array.isArray(parsed) && parsed.every(isPair) ? parsed : undefined;
  } catch {
    // Not JSON, so the plain headers are used.
    return undefined;
  }
}

function isPair(value: unknown): value is UserProperty {
  return Array.isArray(value) && value.length === 2 && value.every((item) => typeof item === 'string');
}

function bytesToHex(bytes: Uint8Array): string {
  let text = '';
  for (const byte of bytes) text += byte.toString(16).padStart(2, '0');
  return text;
}

function hexToBytes(text: string): Uint8Array {
  const bytes = new Uint8Array(Math.floor(text.length / 2));
  for (let index = 0; index < bytes.length; index += 1) {
    bytes[index] = Number.parseInt(text.slice(index * 2, index * 2 + 2), 16);
  }
  return bytes;
}
