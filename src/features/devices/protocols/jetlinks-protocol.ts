import { isRecord } from '../../../config/faults.js';
import { findNumber } from '../../../config/read-leaf.js';
import { textToBytes } from '../../../core/text.js';
import type {
  Decoded,
  DecodedItem,
  DeviceClient,
  DeviceCommand,
  DeviceFault,
  DeviceOrigin,
  DeviceProtocol,
  DeviceRef,
  EncodedCommand,
  TransportMessage,
} from '../api/device.js';
import { ClientMemory } from './client-memory.js';
import { findJsonBody, isName, payloadFault, valueToPayload } from './payloads.js';

type Body = Readonly<Record<string, unknown>>;

/** The topics and JSON messages of JetLinks' official protocol, below `/{product}/{device}`. */
export class JetLinksProtocol implements DeviceProtocol {
  readonly name = 'jetlinks';
  readonly filters: readonly string[] = ['/+/+/#'];
  readonly #clock: { wallMs(): number };
  /** A topic does not name the product of a child. Its registration does. */
  readonly #childProducts = new ClientMemory<string>();

  constructor(clock: { wallMs(): number }) {
    this.#clock = clock;
  }

  decode({ topic, payload }: TransportMessage, client: DeviceClient): Decoded {
    const place = findPlace(topic);
    if (place === undefined) return unknownTopic;
    const { what } = place;
    // Another broker also delivers what we have sent.
    if (toDevice.has(what)) return [];
    if (what === 'direct') {
      return { kind: 'event', ...this.#originOf(place, {}, client), event: what, data: Uint8Array.from(payload) };
    }
    const read = readers.get(/^event\/[^/]{1,128}$/.test(what) ? 'event/+' : what);
    if (read === undefined && what !== 'time-sync') return unknownTopic;
    const body = findJsonBody(payload);
    if (!isRecord(body)) return payloadFault('a message of JetLinks is a JSON object');
    if (read !== undefined) return read(this.#originOf(place, body, client), body, what);
    const time = textToBytes(
      JSON.stringify({ messageId: body['messageId'], timestamp: Math.floor(this.#clock.wallMs()) }),
    );
    return { kind: 'send', message: { topic: `${topic}/reply`, payload: time, qos: 0, headers: {}, isPushed: true } };
  }

  /** The client id of a device is its id. Other clients only watch. */
  findCommandTarget(filter: string, client: DeviceClient): DeviceRef | undefined {
    const device = findPlace(filter)?.device;
    return device?.id === client.clientId && device.product !== '+' ? device : undefined;
  }

  grantsFilter(filter: string): boolean {
    return filter.startsWith('/') || filter === '#';
  }

  encode(device: DeviceRef, command: DeviceCommand): EncodedCommand | DeviceFault {
    const request = toRequest(command);
    if ('fault' in request) return request;
    const { via, id: messageId } = command;
    const payload = valueToPayload({
      timestamp: Math.floor(this.#clock.wallMs()),
      messageId,
      deviceId: device.id,
      ...request.body,
    });
    if ('fault' in payload) return payload;
    const base = via === undefined ? `/${device.product}` : `/${via.product}/${via.id}/child`;
    return { topic: `${base}/${device.id}/${request.what}`, payload, qos: 1, headers: {}, isPushed: true };
  }

  #originOf({ device, child }: Place, { timestamp, headers }: Body, client: DeviceClient): DeviceOrigin {
    const timeMs = findNumber(timestamp);
    // Devices without a clock send 0.
    const time = timeMs !== undefined && timeMs > 0 ? { timeMs } : {};
    if (child === undefined) return { device, ...time };
    const named = isRecord(headers) ? headers['productId'] : undefined;
    if (isName(named) && !named.includes('/')) this.#childProducts.set(client, child, named);
    return {
      device: { product: this.#childProducts.find(client, child) ?? device.product, id: child },
      via: device,
      ...time,
    };
  }
}

interface Place {
  readonly device: DeviceRef;
  readonly child: string | undefined;
  readonly what: string;
}

function findPlace(topic: string): Place | undefined {
  const [, product, id, child, what] =
    /^\/([^/]+)\/([^/]+)\/(?:child(?:-reply)?\/([^/]{1,128})\/)?(.+)$/.exec(topic) ?? [];
  if (!isName(product) || !isName(id) || what === undefined) return undefined;
  return { device: { product, id }, child, what };
}

const unknownTopic: DeviceFault = {
  fault: 'topic-invalid',
  why: 'it is no topic of JetLinks, such as /{product}/{device}/properties/report',
};

const toDevice = new Set(['properties/read', 'properties/write', 'function/invoke', 'time-sync/reply']);
const asEvents = [
  'register',
  'tags',
  'log',
  'metadata/derived',
  'firmware/report',
  'firmware/pull',
  'firmware/upgrade/progress',
];

const readers = new Map<string, (origin: DeviceOrigin, body: Body, what: string) => Decoded>([
  ['properties/report', readReport],
  ['properties/read/reply', readReply],
  ['properties/write/reply', readReply],
  ['function/invoke/reply', readReply],
  ['event/+', (origin, { data }, what) => ({ kind: 'event', ...origin, event: what.slice('event/'.length), data })],
  ['online', (origin) => ({ kind: 'online', ...origin })],
  ['offline', (origin) => ({ kind: 'offline', ...origin })],
  ['unregister', (origin) => ({ kind: 'offline', ...origin })],
  ...asEvents.map((what) => [what, readAsEvent] as const),
]);

function readReport(origin: DeviceOrigin, { properties }: Body): Decoded {
  if (!isRecord(properties)) {
    return payloadFault('a report has properties, such as {"properties":{"temperature":21.5}}');
  }
  return { kind: 'report', ...origin, properties };
}

function readAsEvent(origin: DeviceOrigin, data: Body, what: string): Decoded {
  return { kind: 'event', ...origin, event: what.replaceAll('/', '-'), data };
}

function readReply(origin: DeviceOrigin, body: Body): Decoded {
  const { messageId: commandId, properties, output, code, message } = body;
  if (!isName(commandId)) return payloadFault('a reply needs the messageId of its command');
  const success = body['success'] !== false && body['success'] !== 'false';
  const reply: DecodedItem = {
    kind: 'reply',
    ...origin,
    commandId,
    success,
    output: success ? (properties ?? output) : (message ?? code),
  };
  return success && isRecord(properties) ? [{ kind: 'report', ...origin, properties }, reply] : reply;
}

function toRequest({ name, input }: DeviceCommand): { readonly what: string; readonly body: Body } | DeviceFault {
  if (name === 'read') {
    return { what: 'properties/read', body: { messageType: 'READ_PROPERTY', properties: [input ?? []].flat() } };
  }
  const fields = input ?? {};
  if (!isRecord(fields)) return payloadFault(`the input of ${name} is an object of names and values`);
  if (name === 'write') {
    return { what: 'properties/write', body: { messageType: 'WRITE_PROPERTY', properties: fields } };
  }
  const inputs = Object.entries(fields).map(([key, value]) => ({ name: key, value }));
  return { what: 'function/invoke', body: { messageType: 'INVOKE_FUNCTION', functionId: name, inputs } };
}
