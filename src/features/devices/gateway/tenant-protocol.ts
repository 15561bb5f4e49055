import { findTenant, readLoginName, toClusterName, toOwnName } from '../../../base/tenant-names.ts';
import type {
  Decoded,
  DecodedItem,
  DeviceClient,
  DeviceCommand,
  DeviceFault,
  DeviceOrigin,
  DeviceProtocol,
  DeviceRef,
  DirectoryAnswer,
  EncodedCommand,
  TransportMessage,
} from '../api/device.ts';
import { CombinedProtocol } from '../protocols/combined-protocol.ts';
import { JsonProtocol } from './json-protocol.ts';

/**
 * The device protocol for the clients of tenants, the customers who share a cluster in isolation. It wraps the built-in
 * JSON protocol, and those protocols of the MQTT broker that tenants may use (`forTenants`).
 *
 * The cluster-wide name of a tenant's product has the tenant as a prefix. The wrapped protocols work only with
 * unprefixed names, such as `boiler`. This class removes the prefix from their input, and adds it to each device in
 * their results, so no payload can name a device outside the tenant.
 */
export class TenantProtocol implements DeviceProtocol {
  readonly name: string;
  readonly #inner: DeviceProtocol;
  /**
   * For each client, the proxy without tenant names that the wrapped protocols get instead. Protocols key their state
   * by the client object, so they must always get the same proxy. Undefined if only JSON is wrapped, which needs no
   * proxy.
   */
  readonly #proxies: WeakMap<DeviceClient, DeviceClient> | undefined;

  constructor({ forTenants = [] }: Pick<DeviceProtocol, 'forTenants'>) {
    const hasOthers = forTenants.length > 0;
    this.#inner = hasOthers
      ? new CombinedProtocol([createPriorityJsonProtocol(forTenants), ...forTenants])
      : new JsonProtocol();
    this.#proxies = hasOthers ? new WeakMap() : undefined;
    this.name = this.#inner.name;
  }

  decode(message: TransportMessage, client: DeviceClient): Decoded | Promise<Decoded> {
    const decoded = this.#inner.decode(message, this.#proxyOf(client));
    return decoded instanceof Promise
      ? decoded.then((result) => toClusterDecoded(result, client))
      : toClusterDecoded(decoded, client);
  }

  findCommandTarget(filter: string, client: DeviceClient): DeviceRef | undefined {
    const device = this.#inner.findCommandTarget(filter, this.#proxyOf(client));
    return device && toClusterRef(device, client);
  }

  grantsFilter(filter: string, client: DeviceClient): boolean {
    return this.#inner.grantsFilter?.(filter, this.#proxyOf(client)) === true;
  }

  encode(device: DeviceRef, command: DeviceCommand, client?: DeviceClient): EncodedCommand | DeviceFault {
    const via = command.via && toTenantLocalRef(command.via);
    return this.#inner.encode(toTenantLocalRef(device), { ...command, via }, client && this.#proxyOf(client));
  }

  #proxyOf(client: DeviceClient): DeviceClient {
    if (this.#proxies === undefined) return client;
    let proxy = this.#proxies.get(client);
    if (proxy === undefined) this.#proxies.set(client, (proxy = toTenantClient(client)));
    return proxy;
  }
}

/**
 * Creates the JSON protocol, which is tried before all others, so that no protocol that the operator has configured can
 * change the meaning of a tenant's JSON messages.
 *
 * There is one exception. Tasmota devices subscribe to filters such as `cmnd/plug/#`, which the JSON protocol would
 * read as the commands of the device `plug` of the product `cmnd`. So a filter of three levels is left to another
 * protocol if that one recognizes and grants it.
 */
function createPriorityJsonProtocol(others: readonly DeviceProtocol[]): DeviceProtocol {
  const json = new JsonProtocol();
  const isClaimedByOthers = (filter: string, client: DeviceClient): boolean =>
    filter.split('/').length === 3 &&
    others.some((other) => other.claimsFilter?.(filter) === true && other.grantsFilter?.(filter, client) === true);
  return {
    name: json.name,
    filters: json.filters,
    decode: (message, client) => json.decode(message, client),
    encode: (device, command) => json.encode(device, command),
    findCommandTarget: (filter, client) =>
      isClaimedByOthers(filter, client) ? undefined : json.findCommandTarget(filter),
  };
}

/** Returns the client as the inner protocols see it, with the tenant removed from its client id and user name. */
function toTenantClient(client: DeviceClient): DeviceClient {
  const { clientId, remote, tenant, user = '' } = client;
  return {
    clientId: toOwnName(clientId),
    // A user name has the tenant either as a prefix, like a product, or as a suffix: `account@tenant`.
    user: findTenant(user) === undefined ? readLoginName(user).account : toOwnName(user),
    remote,
    tenant,
    allows: (device) => client.allows(device),
    listen: (handlers) => client.listen(handlers),
    send: (message) => client.send(message),
    close: (reason, why) => client.close(reason, why),
    replayRetained: ({ topics, parent }) =>
      client.replayRetained?.({ topics, ...(parent && { parent: toClusterRef(parent, client) }) }),
  };
}

/** Adds the tenant prefix to every device in a decoding result, which is one item, a list of items or an error. */
function toClusterDecoded(decoded: Decoded, client: DeviceClient): Decoded {
  if ('kind' in decoded) return toClusterItem(decoded, client);
  if (!('fault' in decoded)) return decoded.map((item) => toClusterItem(item, client));
  return decoded.sender === undefined ? decoded : { ...decoded, sender: toClusterRef(decoded.sender, client) };
}

function toClusterItem(item: DecodedItem, client: DeviceClient): DecodedItem {
  // A `send` item is a response to the client, and names no device.
  if (item.kind === 'send') return item;
  // A `more` item continues the decoding later: the gateway runs the directory query in `needs`, and passes the result
  // to `read`. The query, its result and the items that follow must all be translated.
  if (item.kind !== 'more') return toClusterOrigin(item, client);
  return {
    kind: 'more',
    ...(item.needs && { needs: toClusterOrigin(item.needs, client) }),
    read: (response) => toClusterDecoded(item.read(response && toTenantResponse(response)), client),
  };
}

function toClusterOrigin<Origin extends DeviceOrigin>(origin: Origin, client: DeviceClient): Origin {
  const { device, via } = origin;
  return { ...origin, device: toClusterRef(device, client), via: via && toClusterRef(via, client) };
}

function toTenantResponse(response: DirectoryAnswer): DirectoryAnswer {
  if (response.products === undefined) return response;
  return { ...response, products: new Map(Array.from(response.products, ([id, product]) => [id, toOwnName(product)])) };
}

function toClusterRef({ product, id }: DeviceRef, { tenant }: DeviceClient): DeviceRef {
  return { product: toClusterName(tenant, product), id };
}

function toTenantLocalRef({ product, id }: DeviceRef): DeviceRef {
  return { product: toOwnName(product), id };
}
