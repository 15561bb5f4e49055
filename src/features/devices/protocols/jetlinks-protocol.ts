import type { TopicOwner } from '../../../cluster/access/topic-owners.ts';
import { isRecord } from '../../../config/field-errors.ts';
import { findNumber } from '../../../config/read-leaf.ts';
import { textToBytes } from '../../../base/text.ts';
import type {
  Decoded,
  DecodedItem,
  DeviceClient,
  DeviceCommand,
  DeviceFault,
  DeviceOrigin,
  DeviceProtocol,
  DeviceRef,
  DeviceRequest,
  EncodedCommand,
  RequestRoute,
  TransportMessage,
} from '../api/device.ts';
import { orderKeyOf } from '../session/online-devices.ts';
import { ChildProducts } from './child-products.ts';
import { ClientMemory } from './client-memory.ts';
import { findJsonBody, isName, payloadError, valueToPayload } from './payloads.ts';

type Body = Readonly<Record<string, unknown>>;

/**
 * The official device protocol of the IoT platform JetLinks, so that its devices can connect unchanged. Messages are
 * JSON on topics such as `/{product}/{device}/properties/report`, and the leading slash is optional. A device sends for
 * a child device behind it by inserting `child/{id}/` after its own name.
 */
export class JetLinksProtocol implements DeviceProtocol {
  readonly name = 'jetlinks';
  /**
   * The filters with which a listener subscribes at an external broker. Topics without the leading slash are listed
   * individually, because `+/+/#` would match almost every topic of that broker.
   */
  readonly filters: readonly string[] = ['/+/+/#', ...uplinkSubtopics.map((subtopic) => `+/+/${subtopic}`)];
  readonly topics: readonly TopicOwner[] = ['/', ''].flatMap((slash) =>
    [...uplinkSubtopics, ...downlinkSubtopics].map((subtopic) => toOwner(slash, subtopic)),
  );
  readonly isJson = true;
  readonly #clock: { wallMs(): number };
  readonly #children: ChildProducts;
  /**
   * Whether each device has subscribed without the leading slash. All other devices get topics with it, as they would
   * from JetLinks.
   */
  readonly #omitsSlash = new ClientMemory<boolean>();

  constructor(clock: { wallMs(): number }) {
    this.#clock = clock;
    this.#children = new ChildProducts(clock);
  }

  decode(message: TransportMessage, client: DeviceClient): Decoded {
    const parsed = parseTopic(message.topic);
    if (parsed === undefined) return unknownTopic;
    const { what: subtopic, device } = parsed;
    // An external broker also echoes the messages that this node has sent.
    if (downlinkSubtopics.has(subtopic)) return [];
    const read = readers.get(/^event\/[^/]{1,128}$/.test(subtopic) ? 'event/+' : subtopic);
    if (read === undefined && subtopic !== 'time-sync') return unknownTopic;
    // Only HTTP and CoAP requests have a `response`.
    const isHttpOrCoap = message.response !== undefined;
    // `direct` carries raw bytes instead of JSON.
    const body = subtopic === 'direct' ? { data: Uint8Array.from(message.payload) } : findJsonBody(message.payload);
    if (!isRecord(body)) {
      // Without the leading slash, such a topic often belongs to another program on the broker, as in
      // `home/door/online`.
      if (parsed.omitsSlash && !isHttpOrCoap) return unknownTopic;
      return { ...payloadError('a message of JetLinks is a JSON object'), sender: device };
    }
    if (read === undefined) return this.#respondWithTime(parsed, body, client);
    return this.#withOrigin(parsed, body, client, (origin) => {
      const decoded = read(origin, body, subtopic);
      if ('fault' in decoded) return { ...decoded, sender: origin.device };
      return isHttpOrCoap ? [decoded, acceptedResponse].flat() : decoded;
    });
  }

  /**
   * Returns the device that subscribes to its own commands with this filter. The client id must equal the device id,
   * because monitoring programs subscribe to command topics too.
   */
  findCommandTarget(filter: string, client: DeviceClient): DeviceRef | undefined {
    const parsed = parseTopic(filter);
    if (parsed === undefined || parsed.device.product === '+' || !hasCommands(parsed)) return undefined;
    const { device, omitsSlash: isBare } = parsed;
    // A pooled client, such as that of HTTP requests, stands for many devices and has no id of its own. Each of its
    // requests comes from the device in the path.
    if (device.id !== client.clientId && (client.isPooled !== true || device.id === '+')) return undefined;
    this.#omitsSlash.set(client, orderKeyOf(device), isBare);
    return device;
  }

  grantsFilter(filter: string): boolean {
    return filter.startsWith('/') || filter === '#';
  }

  /** A topic without the leading slash may belong to another protocol on the listener, which should try it first. */
  yieldsTopic(topic: string): boolean {
    return !topic.startsWith('/');
  }

  findRoute({ path }: DeviceRequest): RequestRoute | undefined {
    const parsed = parseTopic(path);
    if (parsed === undefined || !(isFromDevice(parsed.what) || commandPaths.has(parsed.what))) return undefined;
    // JetLinks takes the device from the path, and its secret from `Authorization: Bearer`.
    return { topic: path, user: orderKeyOf(parsed.device) };
  }

  encode(device: DeviceRef, command: DeviceCommand, client?: DeviceClient): EncodedCommand | DeviceFault {
    const outgoing = commandToMessage(command);
    if ('fault' in outgoing) return outgoing;
    const { via, id: messageId } = command;
    const payload = valueToPayload({
      timestamp: Math.floor(this.#clock.wallMs()),
      ...outgoing.body,
      messageId: outgoing.isResponse === true ? outgoing.body['messageId'] : messageId,
      deviceId: device.id,
    });
    if ('fault' in payload) return payload;
    const topic = this.#toTopic({ device: via ?? device, child: via && device.id }, outgoing.what, client);
    // With `isPushed`, a broker sends the message even without a subscription, as JetLinks does.
    return { topic, payload, qos: 1, headers: {}, isPushed: true, reply: outgoing.isResponse === true ? 'none' : 'id' };
  }

  #toTopic({ device, child }: Pick<ParsedTopic, 'device' | 'child'>, subtopic: string, client?: DeviceClient): string {
    const name = orderKeyOf(device);
    // Use the form in which the device has subscribed. Without a subscription, omit the slash only for HTTP and CoAP.
    // Their clients stand for many devices (`isPooled`). So does the client of an external broker, but only that one
    // has `hasOtherTopics`.
    const isBare = this.#omitsSlash.find(client, name) ?? (client?.isPooled === true && client.hasOtherTopics !== true);
    return `${isBare ? '' : '/'}${name}/${child === undefined ? '' : `child/${child}/`}${subtopic}`;
  }

  #respondWithTime(parsed: ParsedTopic, { messageId }: Body, client: DeviceClient): Decoded {
    const payload = textToBytes(JSON.stringify({ messageId, timestamp: Math.floor(this.#clock.wallMs()) }));
    const topic = this.#toTopic(parsed, 'time-sync/reply', client);
    return { kind: 'send', message: { topic, payload, qos: 0, headers: {}, isPushed: true } };
  }

  /**
   * Calls `read` with the device that the message is about. For a child, that may first need a lookup of its product.
   */
  #withOrigin(parsed: ParsedTopic, body: Body, client: DeviceClient, read: (origin: DeviceOrigin) => Decoded): Decoded {
    const { device, child } = parsed;
    const { timestamp, headers } = body;
    const timeMs = findNumber(timestamp);
    // Devices without a clock send 0.
    const time = timeMs !== undefined && timeMs > 0 ? { timeMs } : {};
    if (child === undefined) return read({ device, ...time });
    const product = isRecord(headers) ? headers['productId'] : undefined;
    if (isName(product) && !product.includes('/')) this.#children.set(client, device, { product, id: child });
    return this.#children.resolve(client, device, [child], (findProduct) =>
      read({ device: { product: findProduct(child) ?? device.product, id: child }, via: device, ...time }),
    );
  }
}

/** A parsed topic of the form `/{product}/{device}/child/{child}/{subtopic}`, in which the child is optional. */
interface ParsedTopic {
  readonly device: DeviceRef;
  readonly child: string | undefined;
  readonly what: string;
  /** The topic has no leading slash. */
  readonly omitsSlash: boolean;
}

function parseTopic(topic: string): ParsedTopic | undefined {
  const [, slash, product, id, child, what] =
    /^(\/?)([^/]+)\/([^/]+)\/(?:child(?:-reply)?\/([^/]{1,128})\/)?(.+)$/.exec(topic) ?? [];
  if (!isName(product) || !isName(id) || what === undefined) return undefined;
  return { device: { product, id }, child, what, omitsSlash: slash === '' };
}

/**
 * Says which device a topic belongs to, for permissions. A child's topic does not name its product, so its device is
 * `*`.
 */
function toOwner(slash: string, subtopic: string): TopicOwner {
  const named = '{product}/{device}';
  return {
    topic: `${slash}${named}/${subtopic}`,
    device: subtopic.startsWith('child') ? '*' : named,
    senders: [named],
  };
}

function isFromDevice(subtopic: string): boolean {
  return readers.has(subtopic) || subtopic === 'time-sync' || subtopic.startsWith('event/');
}

/**
 * Whether a filter covers commands. Without the leading slash it may belong to another protocol, so it must clearly
 * match the commands of JetLinks.
 */
function hasCommands({ omitsSlash: isBare, child, what }: ParsedTopic): boolean {
  return !isBare || child !== undefined || what === '#' || commandPaths.has(what.split('/')[0] ?? '');
}

/** The response to an accepted HTTP or CoAP request. */
const acceptedResponse: DecodedItem = {
  kind: 'send',
  message: { topic: '', payload: textToBytes('{"success":true}'), qos: 0, headers: {} },
};

const unknownTopic: DeviceFault = {
  fault: 'topic-invalid',
  why: 'it is not a topic of JetLinks, such as /{product}/{device}/properties/report',
};

/** The `messageType` of each command that has a topic of its own. The command is named after that topic. */
const messageTypes: ReadonlyMap<string, string> = new Map([
  ['firmware/upgrade', 'UPGRADE_FIRMWARE'],
  ['firmware/read', 'READ_FIRMWARE'],
  ['firmware/pull/reply', 'REQUEST_FIRMWARE_REPLY'],
  ['state-check/request', 'STATE_CHECK'],
  ['disconnect/request', 'DISCONNECT'],
]);
/** The subtopics that the server publishes on. */
const downlinkSubtopics: ReadonlySet<string> = new Set([
  'properties/read',
  'properties/write',
  'function/invoke',
  'time-sync/reply',
  ...[...messageTypes.keys()].map(nameToTopic),
]);
/** The command subtopics and their first levels, on which a device may subscribe or poll for commands. */
const commandPaths: ReadonlySet<string> = new Set([
  'child',
  ...[...downlinkSubtopics].flatMap((what) => [what, what.split('/')[0] ?? '']),
]);
/** Commands whose reply arrives on the same subtopic followed by `/reply`. */
const commandsWithReplies = ['firmware/upgrade', 'firmware/read', 'state-check', 'disconnect'];
/** Subtopics whose messages are published as events. */
const eventSubtopics = [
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
  ['direct', (origin, { data }) => ({ kind: 'event', ...origin, event: 'direct', data })],
  ...commandsWithReplies.map((what) => [`${what}/reply`, readBuiltInReply] as const),
  ['online', (origin) => ({ kind: 'online', ...origin })],
  ['offline', (origin) => ({ kind: 'offline', ...origin })],
  ['unregister', (origin) => ({ kind: 'offline', ...origin })],
  ...eventSubtopics.map((what) => [what, readAsEvent] as const),
]);

/** The subtopics that devices publish on. */
const uplinkSubtopics = [...readers.keys(), 'time-sync', 'child/+/#', 'child-reply/+/#'];

/**
 * Converts a command name to its subtopic. The suffix `/request` exists only in the name, where it distinguishes a
 * built-in command from a device function such as `disconnect`.
 */
function nameToTopic(name: string): string {
  return name.replace(/\/request$/, '');
}

function readReport(origin: DeviceOrigin, { properties }: Body): Decoded {
  if (!isRecord(properties)) {
    return payloadError('a report has properties, such as {"properties":{"temperature":21.5}}');
  }
  return { kind: 'report', ...origin, properties };
}

function readAsEvent(origin: DeviceOrigin, data: Body, subtopic: string): DecodedItem {
  return { kind: 'event', ...origin, event: subtopic.replaceAll('/', '-'), data };
}

function readReply(origin: DeviceOrigin, body: Body): Decoded {
  const { messageId: commandId, properties, output, code, message } = body;
  if (!isName(commandId)) return payloadError('a reply needs the messageId of its command');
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

/**
 * Reads the reply to a built-in command such as `firmware/read`, whose values are top-level fields of the message. It
 * also becomes an event, because a device sends it after a restart too, when no command is waiting for it.
 */
function readBuiltInReply(origin: DeviceOrigin, body: Body, subtopic: string): Decoded {
  const event = readAsEvent(origin, body, subtopic);
  if (!isName(body['messageId'])) return event;
  const output = Object.fromEntries(Object.entries(body).filter(([name]) => !commonFields.has(name)));
  const reply = readReply(origin, { ...body, properties: undefined, output });
  return 'fault' in reply ? reply : [event, reply].flat();
}

const commonFields = new Set(['messageId', 'messageType', 'deviceId', 'timestamp', 'headers', 'success']);

interface OutgoingMessage {
  readonly what: string;
  readonly body: Body;
  /** The message is a response to the device, so it carries the device's `messageId` and gets no reply. */
  readonly isResponse?: boolean;
}

function commandToMessage({ name, input }: DeviceCommand): OutgoingMessage | DeviceFault {
  if (name === 'read') {
    return { what: 'properties/read', body: { messageType: 'READ_PROPERTY', properties: [input ?? []].flat() } };
  }
  const fields = input ?? {};
  if (!isRecord(fields)) return payloadError(`the input of ${name} is an object of names and values`);
  if (name === 'write') {
    return { what: 'properties/write', body: { messageType: 'WRITE_PROPERTY', properties: fields } };
  }
  const messageType = messageTypes.get(name);
  if (messageType !== undefined) {
    const isAnswer = name.endsWith('/reply');
    return {
      what: nameToTopic(name),
      body: { ...(isAnswer && { success: true }), ...fields, messageType },
      isResponse: isAnswer,
    };
  }
  const inputs = Object.entries(fields).map(([key, value]) => ({ name: key, value }));
  return { what: 'function/invoke', body: { messageType: 'INVOKE_FUNCTION', functionId: name, inputs } };
}
