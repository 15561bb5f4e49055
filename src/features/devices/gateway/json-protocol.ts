import type { TopicOwner } from '../../../cluster/access/topic-owners.ts';
import { deviceTopics, jsonTopicOwners } from '../../../cluster/access/device-topics.ts';
import { findJsonError, isJsonString } from '../../../base/json-data.ts';
import { parseJson } from '../../../base/parse-json.ts';
import { bytesToText, textToBytes } from '../../../base/text.ts';
import { isResponseFilter } from '../api/response-filter.ts';
import type {
  DecodedItem,
  DeviceClient,
  DeviceCommand,
  DeviceFault,
  DeviceMessage,
  DeviceProtocol,
  DeviceRef,
  TransportMessage,
} from '../api/device.ts';
import { isJsonTooDense, tooDenseText } from '../../../base/json-size.ts';
import { decodeRequest } from './json-requests.ts';

/**
 * The protocol of devices that send JSON on topics, such as MQTT topics. The topic names the device, so the client id
 * has no meaning:
 *
 * ```text
 * {product}/{device}/report          { "temperature": 21.5 }                      properties, or a list of such objects
 * {product}/{device}/event/{event}   any JSON, or nothing                         something happened
 * {product}/{device}/command/{name}  { "id": "k3-1", "input": … }                 a command to the device
 * {product}/{device}/reply           { "id": "k3-1", "output": … }                the command succeeded
 * {product}/{device}/reply           { "id": "k3-1", "output": …, "more": true }  a part of the reply
 * {product}/{device}/reply           { "id": "k3-1", "error": "no such fan" }     the command failed
 * {product}/{device}/ask/{name}      { "id": "1", "input": … }                    a request of the device
 * {product}/{device}/answer/{name}   { "id": "1", "output": … }                   the response, or `error`
 * ```
 */
export class JsonProtocol implements DeviceProtocol {
  readonly name = 'json';
  readonly filters: readonly string[] = [
    `+/+/${deviceTopics.report}`,
    `+/+/${eventPrefix}+`,
    `+/+/${deviceTopics.reply}`,
  ];
  readonly topics: readonly TopicOwner[] = jsonTopicOwners;
  readonly isJson = true;

  decode(message: TransportMessage, client?: DeviceClient): DecodedItem | DeviceFault {
    const { topic, payload } = message;
    const productEnd = topic.indexOf('/');
    const deviceEnd = topic.indexOf('/', productEnd + 1);
    if (deviceEnd <= productEnd) return topicError(topic);
    const device = findDevice(topic.slice(0, productEnd), topic.slice(productEnd + 1, deviceEnd));
    if (device === undefined) return topicError(topic);
    const subtopic = topic.slice(deviceEnd + 1);
    if (subtopic === deviceTopics.report) return decodeReport(device, message);
    if (subtopic === deviceTopics.reply) return withSender(device, decodeReply(device, payload));
    if (subtopic.startsWith(requestPrefix)) {
      return decodeRequestMessage(device, subtopic.slice(requestPrefix.length), message, client);
    }
    const event = subtopic.startsWith(eventPrefix) ? subtopic.slice(eventPrefix.length) : undefined;
    return isName(event) ? withSender(device, decodeEvent(device, event, payload)) : topicError(topic);
  }

  /** Returns the device whose commands a subscription to `filter` would receive, if it is exactly one device. */
  findCommandTarget(filter: string): DeviceRef | undefined {
    const levels = filter.split('/');
    const [, , kind, name] = levels;
    const isCommandFilter = kind === 'command' && levels.length === 4 && name !== undefined && name !== '';
    // A filter for all topics of the device includes its commands.
    const isCatchAllFilter =
      (kind === '#' && levels.length === 3) || (kind === 'command' && name === '#' && levels.length === 4);
    return isCommandFilter || isCatchAllFilter ? findDevice(levels[0], levels[1]) : undefined;
  }

  /**
   * Allows subscriptions to the response topics. A pooled client, which stands for many HTTP or CoAP requests, needs
   * none, because its transport carries the response.
   */
  grantsFilter(filter: string, client: DeviceClient): boolean {
    return client.isPooled !== true && isResponseFilter(filter);
  }

  encode(device: DeviceRef, command: DeviceCommand): TransportMessage | DeviceFault {
    if (!isName(command.name)) {
      return { fault: 'topic-invalid', why: `the command name ${JSON.stringify(command.name)} is not a topic level` };
    }
    const { id, input } = command;
    // JSON would turn a Map into {} and NaN into null, so the device would get a different command than the one that
    // was sent.
    const error = input === undefined ? undefined : findJsonError(input, isJsonString);
    if (error !== undefined) return payloadError(`input${error.path === '' ? '' : `.${error.path}`}: ${error.why}`);
    const topic = `${device.product}/${device.id}/${deviceTopics.command}${command.name}`;
    return { topic, payload: textToBytes(JSON.stringify({ id, input })), qos: 1, headers: {} };
  }
}

/**
 * Max length of a product, device, event or command name. The names become part of a bus topic, whose length is limited
 * and in which a special character is escaped as three characters.
 */
const nameLengthMax = 64;

/** Max nesting depth of a payload. Reports need far less, and code that reads them later may be recursive. */
const depthMax = 32;

/** Max reports in one message that contains a list of them. A longer list is refused. */
const readingsMax = 1000;

const { event: eventPrefix, ask: requestPrefix } = deviceTopics;

function findDevice(product: string | undefined, id: string | undefined): DeviceRef | undefined {
  return isName(product) && isName(id) ? { product, id } : undefined;
}

function withSender(device: DeviceRef, decoded: DeviceMessage | DeviceFault): DeviceMessage | DeviceFault {
  return 'fault' in decoded ? { ...decoded, sender: device } : decoded;
}

function isName(level: string | undefined): level is string {
  return level !== undefined && level !== '' && level.length <= nameLengthMax && !/[/+#]/.test(level);
}

/**
 * Decodes a request of a device. Refuses one that came through an external broker (`hasOtherTopics`), which would
 * deliver the response to all its subscribers, and a retained one, which has been served before.
 */
function decodeRequestMessage(
  device: DeviceRef,
  name: string,
  { topic, payload, isRetained, response }: TransportMessage,
  client: DeviceClient | undefined,
): DecodedItem | DeviceFault {
  if (!isName(name) || isRetained === true || client?.hasOtherTopics === true) return topicError(topic);
  const parsed = payload.length === 0 ? { value: {} } : readJson(payload);
  const decoded = 'fault' in parsed ? parsed : decodeRequest(device, name, parsed.value, response !== undefined);
  return 'fault' in decoded ? { ...decoded, sender: device } : decoded;
}

function decodeReport(device: DeviceRef, { payload, isPreview }: TransportMessage): DecodedItem | DeviceFault {
  const parsed = readJson(payload);
  if ('fault' in parsed) return withSender(device, parsed);
  const { value } = parsed;
  if (isRecord(value)) return { kind: 'report', device, properties: value };
  if (!Array.isArray(value) || value.length > readingsMax || !value.every(isRecord)) {
    const why = `a report is a JSON object, such as {"temperature":21.5}, or a list of up to ${readingsMax} of them`;
    return withSender(device, payloadError(why));
  }
  // A preview only needs to know which device the message is for, so the list is not expanded.
  if (isPreview === true) return { kind: 'report', device, properties: {} };
  const readings: readonly Readonly<Record<string, unknown>>[] = value;
  // A `more` item defers the expansion of the list, so that the gateway can yield to the event loop first.
  return { kind: 'more', read: () => readings.map((properties) => ({ kind: 'report', device, properties }) as const) };
}

function decodeEvent(device: DeviceRef, event: string, payload: Uint8Array): DeviceMessage | DeviceFault {
  // The payload of an event is optional.
  const parsed = payload.length === 0 ? { value: undefined } : readJson(payload);
  return 'fault' in parsed ? parsed : { kind: 'event', device, event, data: parsed.value };
}

function decodeReply(device: DeviceRef, payload: Uint8Array): DeviceMessage | DeviceFault {
  const parsed = readJson(payload);
  if ('fault' in parsed) return parsed;
  const reply = parsed.value;
  const commandId = isRecord(reply) ? reply['id'] : undefined;
  if (!isRecord(reply) || typeof commandId !== 'string') return payloadError('a reply needs the id of its command');
  const { output, error, more } = reply;
  const success = successValues.has(error);
  return {
    kind: 'reply',
    device,
    commandId,
    success,
    output: success ? output : error,
    ...(more === true && { more }),
  };
}

/** Values of a reply's `error` field that mean success. Many devices always send the field. */
const successValues: ReadonlySet<unknown> = new Set([undefined, null, false, '', 0]);

function readJson(payload: Uint8Array): { readonly value: unknown } | DeviceFault {
  try {
    const text = bytesToText(payload);
    if (isJsonTooDense(text)) return payloadError(tooDenseText);
    return { value: parseJson(text, depthMax) };
  } catch (error) {
    // The error of JSON.parse quotes the payload, which does not belong into logs.
    return payloadError(error instanceof RangeError ? `nested deeper than ${depthMax}` : 'not JSON');
  }
}

function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

function topicError(topic: string): DeviceFault {
  const forms = '{product}/{device}/report, {product}/{device}/event/{event} or {product}/{device}/reply';
  return { fault: 'topic-invalid', why: `the topic of a device is ${forms}, not ${topic}` };
}

function payloadError(why: string): DeviceFault {
  return { fault: 'payload-invalid', why };
}
