import { findTenant, readLoginName, toClusterName, toOwnName } from '../../../base/tenant-names.js';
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
} from '../api/device.js';
import { CombinedProtocol } from '../protocols/combined-protocol.js';
import { JsonProtocol } from './json-protocol.js';

/**
 * The device protocol for the clients of tenants, the customers who share a cluster in isolation. It consists of JSON
 * and of the protocols that the broker's protocol lists in `forTenants`.
 *
 * The cluster-wide name of a tenant's product has the tenant as a prefix, but the inner protocols see only the tenant's
 * own names, without it. This class adds the prefix to each device in their results, so no payload can name a device
 * outside the tenant.
 */
export class TenantProtocol implements DeviceProtocol {
  readonly name: string;
  readonly #inner: DeviceProtocol;
  /**
   * The tenant-local view of each client. Views are cached because protocols key their state by client. Undefined if
   * there is only JSON, which needs no view.
   */
  readonly #views: WeakMap<DeviceClient, DeviceClient> | undefined;

  constructor({ forTenants = [] }: Pick<DeviceProtocol, 'forTenants'>) {
    const hasOthers = forTenants.length > 0;
    this.#inner = hasOthers ? new CombinedProtocol([createFirstJson(forTenants), ...forTenants]) : new JsonProtocol();
    this.#views = hasOthers ? new WeakMap() : undefined;
    this.name = this.#inner.name;
  }

  decode(message: TransportMessage, client: DeviceClient): Decoded {
    return toClusterDecoded(this.#inner.decode(message, this.#viewOf(client)), client);
  }

  findCommandTarget(filter: string, client: DeviceClient): DeviceRef | undefined {
    const device = this.#inner.findCommandTarget(filter, this.#viewOf(client));
    return device && toClusterRef(device, client);
  }

  grantsFilter(filter: string, client: DeviceClient): boolean {
    return this.#inner.grantsFilter?.(filter, this.#viewOf(client)) === true;
  }

  encode(device: DeviceRef, command: DeviceCommand, client?: DeviceClient): EncodedCommand | DeviceFault {
    const via = command.via && toTenantLocalRef(command.via);
    return this.#inner.encode(toTenantLocalRef(device), { ...command, via }, client && this.#viewOf(client));
  }

  #viewOf(client: DeviceClient): DeviceClient {
    if (this.#views === undefined) return client;
    let view = this.#views.get(client);
    if (view === undefined) this.#views.set(client, (view = toTenantClient(client)));
    return view;
  }
}

/**
 * Creates the JSON protocol that is tried before all others, so that no protocol that the operator has configured can
 * change the meaning of a tenant's JSON messages. One exception: a filter of three levels such as `cmnd/plug/#` looks
 * like a JSON command filter, but is left to another protocol that recognizes it.
 */
function createFirstJson(others: readonly DeviceProtocol[]): DeviceProtocol {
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

function toClusterDecoded(decoded: Decoded, client: DeviceClient): Decoded {
  if ('kind' in decoded) return toClusterItem(decoded, client);
  if (!('fault' in decoded)) return decoded.map((item) => toClusterItem(item, client));
  return decoded.sender === undefined ? decoded : { ...decoded, sender: toClusterRef(decoded.sender, client) };
}

function toClusterItem(item: DecodedItem, client: DeviceClient): DecodedItem {
  if (item.kind === 'send') return item;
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
