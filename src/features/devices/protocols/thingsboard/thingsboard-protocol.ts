import type { TopicOwner } from '../../../../cluster/access/topic-owners.ts';
import { isRecord } from '../../../../config/field-errors.ts';
import { emptyBytes } from '../../../../base/bytes.ts';
import { bytesToText } from '../../../../base/text.ts';
import type {
  Decoded,
  DecodedItem,
  DeviceClient,
  DeviceCommand,
  DeviceFault,
  DeviceProtocol,
  DeviceRef,
  DeviceRequest,
  EncodedCommand,
  RequestRoute,
  TransportMessage,
} from '../../api/device.ts';
import { findName, nameToRef } from '../../directory/device-name.ts';
import { isName, payloadError, valueToPayload } from '../payloads.ts';
import { FirmwareMessages, toSharedAttributes } from './firmware-messages.ts';
import { respondWith, gatewayBase, GatewayMessages, defaultProduct } from './gateway-messages.ts';
import { decodeProvision } from './provision-messages.ts';
import { type Body, findKeys, findLooseJson, findReports, pickKeys } from './thingsboard-payloads.ts';
import {
  type DeviceTopic,
  findDeviceTopic,
  findThingsBoardRoute,
  isThingsBoardTopic,
  longForm,
  provisionTopic,
  type TopicForm,
} from './thingsboard-topics.ts';

/**
 * The protocol of the IoT platform ThingsBoard, with JSON payloads, so that its devices can connect unchanged. It
 * covers the device API, and the gateway API by which a device sends for others behind it. Telemetry and client
 * attributes become reports. The command `write` is sent as shared attributes, and other commands as RPC requests. All
 * devices use the same topics, so the user name of a client identifies its device.
 */
export class ThingsBoardProtocol implements DeviceProtocol {
  readonly name = 'thingsboard';
  readonly filters: readonly string[] = ['v1/devices/me/#', 'v1/gateway/#', 'v2/t/#', 'v2/a/#', 'v2/r/#'];
  readonly topics: readonly TopicOwner[] = [
    ...[...this.filters, 'v2/fw/#'].map((topic) => ({ topic, device: '*', senders: ['*'] })),
    ...[provisionTopic, '/provision/response'].map((topic) => ({ topic, device: '*' })),
  ];
  readonly isJson = true;
  readonly #gateways: GatewayMessages;
  readonly #firmware = new FirmwareMessages();
  /**
   * Topic form in which each client subscribed to each kind of message: long (`v1/devices/me/attributes`) or short
   * (`v2/a`). Messages to the client use that form.
   */
  readonly #forms = new WeakMap<DeviceClient, Partial<Record<keyof TopicForm, TopicForm>>>();

  constructor(clock: { wallMs(): number }) {
    this.#gateways = new GatewayMessages(clock);
  }

  /** The protocols that the clients of tenants may use. */
  get forTenants(): readonly DeviceProtocol[] {
    return [this];
  }

  decode(message: TransportMessage, client: DeviceClient): Decoded {
    const { topic, payload, response } = message;
    // All devices use the same topics, so only the client identifies the device. That is impossible if the client is
    // the connection to an external broker (`hasOtherTopics`), which does not say who sent a message.
    if (!isThingsBoardTopic(topic) || client.hasOtherTopics === true) return unknownTopic;
    // The key in a provisioning request can only select a product outside all tenants, so clients of tenants are
    // refused.
    if (topic === provisionTopic) return client.tenant === undefined ? decodeProvision(payload) : unknownTopic;
    const device = findDevice(client);
    if (device === undefined) return payloadError('a device of ThingsBoard gives its access token as the user name');
    if (topic.startsWith('v2/fw/')) {
      const firmwareResult = this.#firmware.decode(message, client, device);
      return 'fault' in firmwareResult ? { ...firmwareResult, sender: device } : firmwareResult;
    }
    const body = findLooseJson(payload);
    const decoded = topic.startsWith(gatewayBase)
      ? this.#gateways.decode(client, device, topic.slice(gatewayBase.length), body)
      : this.#decodeDeviceMessage(client, device, topic, body ?? bytesToText(payload));
    if ('fault' in decoded) return { ...decoded, sender: device };
    // Only HTTP and CoAP requests have a `response`.
    return response === undefined ? decoded : [decoded, acceptedResponse].flat();
  }

  findCommandTarget(filter: string, client: DeviceClient): DeviceRef | undefined {
    if (!isThingsBoardTopic(filter) || filter.startsWith('/provision/')) return undefined;
    const found = findDeviceTopic(filter);
    if (found !== undefined) this.#forms.set(client, { ...this.#forms.get(client), [found.what]: found.form });
    return findDevice(client);
  }

  grantsFilter(filter: string): boolean {
    return filter === '/provision/response';
  }

  claimsFilter(filter: string): boolean {
    return isThingsBoardTopic(filter);
  }

  /** All devices share the same topics, so a broker must not deliver one device's messages to another. */
  isPrivateTopic(topic: string): boolean {
    return isThingsBoardTopic(topic);
  }

  findRoute(request: DeviceRequest): RequestRoute | undefined {
    return findThingsBoardRoute(request);
  }

  encode(device: DeviceRef, command: DeviceCommand, client?: DeviceClient): EncodedCommand | DeviceFault {
    const { name, input, via, sequence = 1 } = command;
    if (name === 'write') {
      if (!isRecord(input)) return payloadError('the input of write is an object of shared attributes');
      return via === undefined
        ? toCommand(this.#topicOf(client, 'attributes'), input)
        : toCommand(`${gatewayBase}attributes`, { device: device.id, data: input });
    }
    if (name === 'rpc/response') {
      const { id, output = {} } = isRecord(input) ? input : {};
      if (!Number.isSafeInteger(id) || via !== undefined) {
        return payloadError('give the id of the event rpc, and output');
      }
      return toCommand(this.#topicOf(client, 'rpcResponse') + String(id), output);
    }
    // Device firmware parses the id as a 32-bit integer.
    const id = sequence % 2 ** 31;
    const request = { method: name, params: input ?? {} };
    if (via !== undefined) return toCommand(`${gatewayBase}rpc`, { device: device.id, data: { id, ...request } }, id);
    const topic = this.#topicOf(client, 'rpcRequest') + String(id);
    // A pooled client is HTTP or CoAP, where the device sees no topic and needs the id in the body.
    return toCommand(topic, client?.isPooled === true ? { id, ...request } : request, id);
  }

  #decodeDeviceMessage(client: DeviceClient, device: DeviceRef, topic: string, body: unknown): Decoded {
    if (topic === 'v1/devices/me/claim') return { kind: 'event', device, event: 'claim', data: body };
    const found = findDeviceTopic(topic);
    if (found === undefined || found.what === 'attributesResponse') {
      return payloadError(`${topic} is not served here; protobuf is missing`);
    }
    const { what, id } = found;
    if (what === 'rpcResponse') return { kind: 'reply', device, commandId: id, success: true, output: body };
    if (what === 'telemetry') {
      return findReports({ device }, body) ?? payloadError('telemetry is a JSON object, or a list of objects');
    }
    if (!isRecord(body)) return payloadError('a message of ThingsBoard is a JSON object');
    if (what === 'attributes') return { kind: 'report', device, properties: body };
    return what === 'rpcRequest'
      ? this.#onRpcRequest(client, device, found, body)
      : this.#onAttributesRequest(client, device, found, body);
  }

  #onRpcRequest(client: DeviceClient, device: DeviceRef, { id, form }: DeviceTopic, { method, params }: Body): Decoded {
    if (!isName(method)) return payloadError('a call needs a method');
    if (method !== 'getSessionLimits') {
      return { kind: 'event', device, event: 'rpc', data: { id: Number(id), method, params: params ?? null } };
    }
    // ThingsBoard clients send nothing until they get a response to this call. After an error they use their own
    // defaults.
    return respondWith(this.#topicOf(client, 'rpcResponse', form) + id, { error: 'this server names no limits' });
  }

  /**
   * Handles an attribute request. Shared attributes are the settings, desired values and firmware update of the device.
   * Client attributes are its latest values.
   */
  #onAttributesRequest(client: DeviceClient, device: DeviceRef, { id, form }: DeviceTopic, body: Body): Decoded {
    const [clientKeys, sharedKeys] = [findKeys(body['clientKeys']), findKeys(body['sharedKeys'])];
    // Without any list, all attributes are returned. With only one list, none of the other kind is.
    const defaultKeys = (clientKeys ?? sharedKeys) === undefined ? undefined : [];
    return {
      kind: 'more',
      needs: { device, asks: { kind: 'attributes' } },
      read: (result) => {
        const parts = Object.entries({
          client: pickKeys(result?.properties, clientKeys ?? defaultKeys),
          shared: pickKeys(toSharedAttributes(result), sharedKeys ?? defaultKeys),
        }).filter(([, values]) => Object.keys(values).length > 0);
        return respondWith(this.#topicOf(client, 'attributesResponse', form) + id, Object.fromEntries(parts));
      },
    };
  }

  #topicOf(client: DeviceClient | undefined, what: keyof TopicForm, defaultForm = longForm): string {
    return ((client && this.#forms.get(client)?.[what]) ?? defaultForm)[what];
  }
}

const unknownTopic: DeviceFault = {
  fault: 'topic-invalid',
  why: 'it is not a topic of ThingsBoard, such as v1/devices/me/telemetry',
};

/** Empty response to an HTTP or CoAP request. Device firmware expects the status 200, not 204. */
const acceptedResponse: DecodedItem = {
  kind: 'send',
  message: { topic: '', payload: emptyBytes, qos: 0, headers: {} },
};

/** The user name is `product/id`, or else an access token, which serves as the id under the default product. */
function findDevice({ user = '' }: DeviceClient): DeviceRef | undefined {
  const name = findName(user.includes('/') ? user : { product: defaultProduct, id: user });
  return name === undefined ? undefined : nameToRef(name);
}

function toCommand(topic: string, value: unknown, id?: number): EncodedCommand | DeviceFault {
  const payload = valueToPayload(value);
  if ('fault' in payload) return payload;
  const reply = id === undefined ? ({ reply: 'none' } as const) : { commandId: String(id) };
  return { topic, payload, qos: 1, headers: {}, ...reply };
}
