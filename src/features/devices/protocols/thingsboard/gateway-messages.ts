import { isRecord } from '../../../../config/field-errors.ts';
import { textToBytes } from '../../../../base/text.ts';
import type { Decoded, DecodedItem, DeviceClient, DeviceOrigin, DeviceRef } from '../../api/device.ts';
import { ChildProducts } from '../child-products.ts';
import { isName, payloadError, withErrors } from '../payloads.ts';
import { toSharedAttributes } from './firmware-messages.ts';
import { type Body, findKeys, findReports, pickKeys, reportsMax } from './thingsboard-payloads.ts';

/** Product of the devices that do not specify one. */
export const defaultProduct = 'thingsboard';

/** Prefix of all topics of the gateway API. */
export const gatewayBase = 'v1/gateway/';

/** Creates a JSON response to the client that sent the request. */
export function respondWith(topic: string, value: unknown): DecodedItem {
  return { kind: 'send', message: { topic, payload: textToBytes(JSON.stringify(value)), qos: 1, headers: {} } };
}

const childrenMax = 1000;
const namesRule = `a message of a gateway names up to ${childrenMax} devices, with 1 to 128 characters each`;

/**
 * Decodes the gateway API of ThingsBoard (`v1/gateway/…`). A gateway here is a device, passed as `via`, that connects
 * other devices (its children) and names them in its payloads. It is not the gateway component of a node.
 */
export class GatewayMessages {
  readonly #children: ChildProducts;

  constructor(clock: { wallMs(): number }) {
    this.#children = new ChildProducts(clock);
  }

  /** `subtopic` is the part of the topic after `v1/gateway/`. */
  decode(client: DeviceClient, via: DeviceRef, subtopic: string, body: unknown): Decoded {
    const [readOne, readEach] = [singleChildReaders.get(subtopic), multiChildReaders.get(subtopic)];
    if (readOne === undefined && readEach === undefined) {
      return payloadError(`the gateway API has no topic ${subtopic}`);
    }
    if (!isRecord(body)) return payloadError('a message of a gateway is a JSON object');
    const rawIds = readOne === undefined ? Object.keys(body) : [body['device']];
    if (rawIds.length > childrenMax) return payloadError(namesRule);
    const ids = rawIds.filter(isName);
    return this.#children.resolve(client, via, ids, (findProduct) => {
      const items: DecodedItem[] = [];
      const errors = ids.length < rawIds.length ? [namesRule] : [];
      for (const id of ids) {
        // As in ThingsBoard, the type applies only to a device that is not known yet.
        const type =
          subtopic === 'connect' && isName(body['type']) && body['type'] !== 'default' ? body['type'] : undefined;
        const device = { product: findProduct(id) ?? type ?? defaultProduct, id };
        if (type !== undefined) this.#children.set(client, via, device);
        const decoded = readOne?.({ device, via }, body) ?? readEach?.({ device, via }, body[id]);
        if (decoded === undefined) errors.push(`${gatewayBase}${subtopic} has a wrong form for ${id}`);
        else if (items.push(...decoded) > reportsMax) {
          return payloadError(`a message has at most ${reportsMax} reports`);
        }
      }
      return withErrors(items, errors, { sender: via });
    });
  }
}

/** Decodes the part of a payload that belongs to one child. Returns `undefined` if it is malformed. */
type Read<Value> = (origin: DeviceOrigin, value: Value) => readonly DecodedItem[] | undefined;

/** Readers of the topics whose payload names one child in its `device` field. */
const singleChildReaders = new Map<string, Read<Body>>([
  ['connect', (origin) => [{ kind: 'online', ...origin }]],
  ['disconnect', (origin) => [{ kind: 'offline', ...origin }]],
  ['rpc', readReply],
  ['attributes/request', readRequest],
]);

/** Readers of the topics whose payload has one key for each child. */
const multiChildReaders = new Map<string, Read<unknown>>([
  ['telemetry', findReports],
  [
    'attributes',
    (origin, properties) => (isRecord(properties) ? [{ kind: 'report', ...origin, properties }] : undefined),
  ],
  ['claim', (origin, data) => [{ kind: 'event', ...origin, event: 'claim', data }]],
]);

function readReply(origin: DeviceOrigin, { id, data }: Body): readonly DecodedItem[] | undefined {
  if (typeof id !== 'number' && !isName(id)) return undefined;
  return [{ kind: 'reply', ...origin, commandId: String(id), success: true, output: data }];
}

/**
 * Decodes a request for the attributes of a child. Client attributes are the latest values that the child has reported,
 * and shared attributes are those that the server sets. Older gateways send `key` or `keys`, and `client` as a boolean.
 * Newer ones send the lists `client` and `shared`. An undefined list of keys selects all attributes.
 */
function readRequest(origin: DeviceOrigin, { id, key, keys, client, shared }: Body): readonly DecodedItem[] {
  const plainKeys = typeof key === 'string' ? [key] : findKeys(keys);
  const clientKeys = client === true ? plainKeys : (findKeys(client) ?? []);
  const sharedKeys = client === false ? plainKeys : (findKeys(shared) ?? (client === true ? [] : (plainKeys ?? [])));
  const isSingle = (clientKeys?.length ?? Infinity) + (sharedKeys?.length ?? Infinity) === 1;
  const { device, via } = origin;
  return [
    { kind: 'online', ...origin },
    {
      kind: 'more',
      needs: { device, via, asks: { kind: 'attributes' } },
      read: (result) => {
        const values = {
          ...pickKeys(result?.properties, clientKeys),
          ...pickKeys(toSharedAttributes(result), sharedKeys),
        };
        const [value] = Object.values(values);
        // ThingsBoard responds with `value` for a single key or an empty result, and otherwise with `values`.
        const valueFields = isSingle || value === undefined ? { value } : { values };
        return respondWith(`${gatewayBase}attributes/response`, { id, device: device.id, ...valueFields });
      },
    },
  ];
}
