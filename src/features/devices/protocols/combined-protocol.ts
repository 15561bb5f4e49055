import type { TopicOwner } from '../../../cluster/access/topic-owners.ts';
import { matchesFilter, widestFilters } from '../../../io/mqtt/machine/topic-filter.ts';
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
  HostState,
  RequestRoute,
  TransportMessage,
} from '../api/device.ts';
import { ClientMemory } from './client-memory.ts';

/**
 * Combines several device protocols on one listener, such as Tasmota and Zigbee2MQTT on the same broker. The first one
 * that recognises a topic decodes it. It is remembered for that device, because a command must be encoded in the
 * protocol that the device speaks.
 */
export class CombinedProtocol implements DeviceProtocol {
  readonly name: string;
  readonly filters: readonly string[];
  readonly topics: readonly TopicOwner[];
  readonly timedProducts: readonly string[];
  readonly forTenants: readonly DeviceProtocol[];
  readonly needsLogin: boolean;
  readonly needsAllMessages: boolean;
  readonly isJson: boolean;
  readonly hostState: HostState | undefined;
  readonly subprotocols: DeviceProtocol['subprotocols'];
  readonly identify: DeviceProtocol['identify'];
  readonly listAnnounced: DeviceProtocol['listAnnounced'];
  readonly #protocols: readonly DeviceProtocol[];
  /**
   * The order in which the protocols try an ambiguous topic. A protocol's `yieldsTopic` returns true for a topic that
   * it can read, but that more likely belongs to another protocol. JetLinks does so for topics without a leading slash.
   * Such a protocol comes last in this order.
   */
  readonly #ambiguousTopicOrder: readonly DeviceProtocol[];
  readonly #unknownTopic: DeviceFault;
  /**
   * The first protocol that each client has used. Most clients use only one, and need no entry per device in
   * `#overrides`.
   */
  readonly #defaults = new WeakMap<DeviceClient, DeviceProtocol>();
  /** The protocol of each device that has used a different one than its client's default. */
  readonly #overrides = new ClientMemory<DeviceProtocol>();
  /**
   * Clients that have entries in `#overrides`. Their messages are always tracked, because a device can switch back to
   * the default protocol.
   */
  readonly #clientsWithOverrides = new WeakSet<DeviceClient>();
  /**
   * Encodes the commands for a device that has sent nothing yet. It is set only if all protocols have the same name, as
   * the profiles for the two topic layouts of Tasmota do, and is then the first of them.
   */
  readonly #fallback: DeviceProtocol | undefined;

  constructor(protocols: readonly DeviceProtocol[]) {
    this.name = [...new Set(protocols.map(({ name }) => name))].join('+');
    this.filters = widestFilters(protocols.flatMap(({ filters = [] }) => filters));
    this.timedProducts = protocols.flatMap(({ timedProducts = [] }) => timedProducts);
    this.forTenants = protocols.flatMap(({ forTenants = [] }) => forTenants);
    this.needsLogin = protocols.some(({ needsLogin }) => needsLogin === true);
    this.needsAllMessages = protocols.some(({ needsAllMessages }) => needsAllMessages === true);
    this.hostState = protocols.find(({ hostState }) => hostState !== undefined)?.hostState;
    this.subprotocols = protocols.find(({ subprotocols }) => subprotocols !== undefined)?.subprotocols;
    const identifying = protocols.find(({ identify }) => identify !== undefined);
    this.identify = identifying?.identify?.bind(identifying);
    this.isJson = protocols.every(({ isJson }) => isJson === true);
    this.#protocols = protocols;
    this.#fallback = protocols.every(({ name }) => name === this.name) ? protocols[0] : undefined;
    this.#ambiguousTopicOrder = protocols.toSorted(
      (one, other) => Number('yieldsTopic' in one) - Number('yieldsTopic' in other),
    );
    this.topics = this.#ambiguousTopicOrder.flatMap(({ topics = [] }) => topics);
    this.listAnnounced = protocols.find(({ listAnnounced }) => listAnnounced !== undefined)?.listAnnounced;
    this.#unknownTopic = { fault: 'topic-invalid', why: `it is not a topic of ${this.name}` };
  }

  decode(message: TransportMessage, client: DeviceClient): Decoded | Promise<Decoded> {
    return this.#decodeWith(this.#protocolsFor(message.topic), message, client);
  }

  #decodeWith(
    protocols: readonly DeviceProtocol[],
    message: TransportMessage,
    client: DeviceClient,
  ): Decoded | Promise<Decoded> {
    for (const protocol of protocols) {
      const decoded = protocol.decode(message, client);
      if (decoded instanceof Promise) {
        const [rest, cloned] = [protocols.slice(protocols.indexOf(protocol) + 1), new Uint8Array(message.payload)];
        return decoded.then((result) =>
          isOtherTopic(result)
            ? this.#decodeWith(rest, { ...message, payload: cloned }, client)
            : this.#rememberAll(client, result, protocol),
        );
      }
      if (!isOtherTopic(decoded)) return this.#rememberAll(client, decoded, protocol);
    }
    return this.#unknownTopic;
  }

  findCommandTarget(filter: string, client: DeviceClient): DeviceRef | undefined {
    let isClaimed = false;
    for (const protocol of this.#protocolsFor(filter)) {
      // `claimsFilter` means that the filter is for the topics of that protocol. From then on, skip the protocols that
      // do not claim it, because they could mistake it for the command topic of one of their devices. Several protocols
      // can claim the same filter, if their topics begin with the same levels.
      const claims = protocol.claimsFilter?.(filter) === true;
      if (isClaimed && !claims) continue;
      isClaimed = claims;
      const device = protocol.findCommandTarget(filter, client);
      if (device === undefined) continue;
      this.#remember(client, device, protocol);
      return device;
    }
    return undefined;
  }

  claimsFilter(filter: string): boolean {
    return this.#protocols.some((protocol) => protocol.claimsFilter?.(filter) === true);
  }

  grantsFilter(filter: string, client: DeviceClient): boolean {
    return this.#protocols.some((protocol) => protocol.grantsFilter?.(filter, client) === true);
  }

  isPrivateTopic(topic: string): boolean {
    for (const protocol of this.#protocols) if (protocol.isPrivateTopic?.(topic) === true) return true;
    return false;
  }

  findRoute(request: DeviceRequest): RequestRoute | undefined {
    for (const protocol of this.#protocolsFor(request.path)) {
      const route = protocol.findRoute?.(request);
      if (route !== undefined) return route;
    }
    return undefined;
  }

  encode(device: DeviceRef, command: DeviceCommand, client?: DeviceClient): EncodedCommand | DeviceFault {
    // `knownTopic` is set for a device without a session. It is the topic of an earlier message, and identifies the
    // protocol.
    const { knownTopic } = command;
    const protocol =
      knownTopic === undefined
        ? (this.#overrides.find(client, `${device.product}/${device.id}`) ?? (client && this.#defaults.get(client)))
        : this.#protocolsFor(knownTopic).find(({ filters }) => filters?.some((one) => matchesFilter(one, knownTopic)));
    return (
      (protocol ?? this.#fallback)?.encode(device, command, client) ?? {
        fault: 'topic-invalid',
        why: 'the device has sent no message that shows its protocol',
      }
    );
  }

  #protocolsFor(topic: string): readonly DeviceProtocol[] {
    return this.#ambiguousTopicOrder.at(-1)?.yieldsTopic?.(topic) === true
      ? this.#ambiguousTopicOrder
      : this.#protocols;
  }

  /** Records the protocol for each device in a result, including those of a deferred decoding (`more`). */
  #rememberAll(client: DeviceClient, decoded: Decoded, protocol: DeviceProtocol): Decoded {
    if ('fault' in decoded || (this.#defaults.get(client) === protocol && !this.#clientsWithOverrides.has(client))) {
      return decoded;
    }
    const remember = (item: DecodedItem): DecodedItem => {
      if (item.kind === 'more') {
        return { ...item, read: (response) => this.#rememberAll(client, item.read(response), protocol) };
      }
      // An offline message is usually an MQTT will, which a broker retains even on a topic that the device no longer
      // uses. It therefore does not show which protocol the device speaks now.
      if (item.kind === 'offline') return item;
      if ('device' in item) this.#remember(client, item.device, protocol);
      if ('via' in item && item.via !== undefined) this.#remember(client, item.via, protocol);
      return item;
    };
    return 'kind' in decoded ? remember(decoded) : decoded.map(remember);
  }

  #remember(client: DeviceClient, { product, id }: DeviceRef, protocol: DeviceProtocol): void {
    const clientDefault = this.#defaults.get(client);
    if (clientDefault === undefined) this.#defaults.set(client, protocol);
    else if (clientDefault !== protocol || this.#overrides.find(client, `${product}/${id}`) !== undefined) {
      this.#overrides.set(client, `${product}/${id}`, protocol);
      this.#clientsWithOverrides.add(client);
    }
  }
}

function isOtherTopic(decoded: Decoded): boolean {
  return 'fault' in decoded && decoded.fault === 'topic-invalid';
}
