/**
 * Supports `defineDeviceProtocol`, with which users write their own protocols. Their `decode` returns simple objects
 * (`FrameMessage`), such as `{ device, properties, send }`. This file validates them and splits each into the items
 * that the gateway processes one by one: a login, a report, an event, a reply, a request, a change of online state,
 * or a frame to send back.
 */
import { isBytes } from '../../../base/data.ts';
import { isPlainObject } from '../../../base/data.ts';
import { textToBytes } from '../../../base/text.ts';
import type { FrameMessage, FrameRequest } from '../api/device-definition.ts';
import type { DecodedItem, DeviceOrigin, DeviceRef, TransportMessage } from '../api/device.ts';
import { toOutput, toServiceRequest } from '../session/named-requests.ts';

/**
 * The device that a connection has logged in as. A pooled client, which stands for unrelated devices, never has one.
 */
export interface ConnectionIdentity {
  device: DeviceRef | undefined;
  readonly isPooled: boolean;
}

/**
 * Converts one result of a user-defined `decode` and appends it to `items`. Throws a `TypeError` for a malformed
 * result, since plain JavaScript is not type-checked.
 */
export function addItems(
  items: DecodedItem[],
  message: FrameMessage,
  product: string,
  identity: ConnectionIdentity,
): void {
  const fieldCount = checkAndCountFields(message);
  const { login, send, request } = message;
  // Before the login, a result with only `send`, such as a challenge, belongs to no device.
  const isOnlyResponse = fieldCount === 1 && send !== undefined && identity.device === undefined;
  const origin = isOnlyResponse ? undefined : readOrigin(message, product, identity);
  if (origin !== undefined) {
    const before = items.length;
    if (login !== undefined) {
      items.push(toLogin(origin.device, login === true ? {} : login));
      if (!identity.isPooled) identity.device = origin.device;
    }
    addContent(items, message, origin);
    if (message.online === false) items.push({ kind: 'offline', ...origin });
    // A result without content, such as a heartbeat, still shows that the device is online.
    else if (items.length === before) items.push({ kind: 'online', ...origin });
  }
  if (send !== undefined) items.push(toResponse(send, origin?.device));
  if (request !== undefined && origin !== undefined) items.push(toRequest(request, origin.device));
}

function toResponse(frame: unknown, device: DeviceRef | undefined): DecodedItem {
  return { kind: 'send', message: frameToMessage(frame, device ? `${device.product}/${device.id}/answer` : '') };
}

function toRequest({ name, input, respond }: FrameRequest, device: DeviceRef): DecodedItem {
  const asks = toServiceRequest(toName('the name of a request', name), input);
  if (typeof asks === 'string') throw new Error(asks);
  if (typeof respond !== 'function') throw new TypeError('a request needs the function respond');
  return {
    kind: 'more',
    needs: { device, asks },
    read: (answer) => {
      const frame = answer && respond({ output: toOutput(answer), error: answer.error });
      return frame === undefined ? [] : toResponse(frame, device);
    },
  };
}

/** Parses `product/id`. */
export function findDeviceByName(name: string | undefined): DeviceRef | undefined {
  const [, product, id] = /^([^/]{1,64})\/(.{1,64})$/.exec(name ?? '') ?? [];
  return product === undefined || id === undefined ? undefined : { product, id };
}

/** Throws if the frame is neither bytes nor a string. */
export function frameToMessage(frame: unknown, topic: string): TransportMessage {
  const payload = typeof frame === 'string' ? textToBytes(frame) : frame;
  if (!isBytes(payload)) throw new TypeError('a frame for a device must be a Uint8Array or a string');
  return { topic, payload, qos: 1, headers: {} };
}

const frameFields: ReadonlySet<string> = new Set([
  'device',
  'product',
  'via',
  'login',
  'online',
  'properties',
  'partial',
  'event',
  'data',
  'reply',
  'request',
  'send',
  'timeMs',
  'onlineForMs',
]);

/** Returns the number of fields of a result. Throws unless it is an object with only known fields. */
function checkAndCountFields(message: unknown): number {
  if (message instanceof Promise) {
    // The error below reports the mistake. Handle the promise, because an unhandled rejection would end the process.
    void Promise.allSettled([message]);
    throw new TypeError('decode must not return a list of promises: make it async, and await them');
  }
  if (typeof message !== 'object' || message === null) {
    throw new TypeError('decode must return objects such as { device, properties }');
  }
  const names = Object.keys(message);
  for (const name of names) {
    if (!frameFields.has(name)) {
      throw new TypeError(`decode returned the unknown field ${name}: put values into properties`);
    }
  }
  return names.length;
}

function readOrigin(message: FrameMessage, product: string, identity: ConnectionIdentity): DeviceOrigin {
  const { via, timeMs, onlineForMs } = message;
  if (!Number.isFinite(timeMs ?? 0) || !((onlineForMs ?? 1) > 0)) {
    throw new TypeError('timeMs and onlineForMs must be numbers of milliseconds');
  }
  const device = toDevice(message.product ?? product, message.device ?? true, identity);
  return { device, via: via === undefined ? undefined : toDevice(product, via, identity), timeMs, onlineForMs };
}

/** Resolves a device id. `true` stands for the device that the connection has logged in as. */
function toDevice(product: string, id: string | number | true, { device }: ConnectionIdentity): DeviceRef {
  if (id !== true) return { product: toName('product', product), id: toName('device', id) };
  if (device === undefined) throw new TypeError('the message names no device, and the connection has not logged in');
  return device;
}

function toName(field: string, value: unknown): string {
  const name = typeof value === 'number' && Number.isSafeInteger(value) ? String(value) : value;
  if (typeof name === 'string' && name !== '' && name.length <= 64) return name;
  throw new TypeError(`${field} must be an integer, or a string of 1 to 64 characters`);
}

function toLogin(device: DeviceRef, login: Extract<FrameMessage['login'], object>): DecodedItem {
  checkLogin(login);
  const { secret, verify, refusal } = login;
  // A device that omits its secret must be refused like one with a wrong secret.
  const needsProof = 'secret' in login || 'verify' in login;
  return {
    kind: 'login',
    device,
    secret: needsProof && verify === undefined ? (secret ?? '') : secret,
    verify,
    refusal: refusal === undefined ? undefined : frameToMessage(refusal, ''),
  };
}

const loginFields: ReadonlySet<string> = new Set(['secret', 'verify', 'refusal']);

/**
 * Validates the shape of `login`, so that `false`, a promise or a misspelled field does not count as a login without a
 * secret.
 */
function checkLogin(login: unknown): void {
  const isObject = typeof login === 'object' && login !== null && isPlainObject(login);
  if (isObject && Object.keys(login).every((name) => loginFields.has(name))) return;
  throw new TypeError('login must be true, or { secret, verify, refusal }');
}

function addContent(
  items: DecodedItem[],
  { properties, partial, event, data, reply }: FrameMessage,
  origin: DeviceOrigin,
): void {
  const { device, via, timeMs, onlineForMs } = origin;
  if (properties !== undefined) {
    const report = { kind: 'report', device, via, timeMs, onlineForMs, properties } as const;
    items.push(partial === true ? { ...report, partial } : report);
  }
  if (event !== undefined) {
    items.push({ kind: 'event', device, via, timeMs, onlineForMs, event: toName('event', event), data });
  }
  if (reply === undefined) return;
  const success = reply.error === undefined || reply.error === null;
  items.push({
    kind: 'reply',
    ...origin,
    commandId: reply.id?.toString(),
    success,
    output: success ? reply.output : reply.error,
    ...(reply.more === true && { more: true }),
  });
}
