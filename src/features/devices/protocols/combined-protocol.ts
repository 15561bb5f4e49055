import { widestFilters } from '../../../io/mqtt/machine/topic-filter.js';
import type {
  Decoded,
  DecodedItem,
  DeviceClient,
  DeviceCommand,
  DeviceFault,
  DeviceProtocol,
  DeviceRef,
  EncodedCommand,
  HostState,
  TransportMessage,
} from '../api/device.js';
import { ClientMemory } from './client-memory.js';

/** Several protocols on one listener. The first that knows a topic reads it, and also writes the commands of that device. */
export class CombinedProtocol implements DeviceProtocol {
  readonly name: string;
  readonly filters: readonly string[];
  readonly needsLogin: boolean;
  readonly needsAllMessages: boolean;
  readonly hostState: HostState | undefined;
  readonly #protocols: readonly DeviceProtocol[];
  readonly #unknownTopic: DeviceFault;
  /** Most clients speak one protocol, and need no entry for each device. */
  readonly #usual = new WeakMap<DeviceClient, DeviceProtocol>();
  readonly #others = new ClientMemory<DeviceProtocol>();

  constructor(protocols: readonly DeviceProtocol[]) {
    this.name = [...new Set(protocols.map(({ name }) => name))].join('+');
    this.filters = widestFilters(protocols.flatMap(({ filters = [] }) => filters));
    this.needsLogin = protocols.some(({ needsLogin }) => needsLogin === true);
    this.needsAllMessages = protocols.some(({ needsAllMessages }) => needsAllMessages === true);
    this.hostState = protocols.find(({ hostState }) => hostState !== undefined)?.hostState;
    this.#protocols = protocols;
    this.#unknownTopic = { fault: 'topic-invalid', why: `it is no topic of ${this.name}` };
  }

  decode(message: TransportMessage, client: DeviceClient): Decoded {
    for (const protocol of this.#protocols) {
      const decoded = protocol.decode(message, client);
      if (!('fault' in decoded) || decoded.fault !== 'topic-invalid') {
        return this.#rememberAll(client, decoded, protocol);
      }
    }
    return this.#unknownTopic;
  }

  findCommandTarget(filter: string, client: DeviceClient): DeviceRef | undefined {
    for (const protocol of this.#protocols) {
      const device = protocol.findCommandTarget(filter, client);
      if (device !== undefined) this.#remember(client, device, protocol);
      if (device !== undefined || protocol.claimsFilter?.(filter) === true) return device;
    }
    return undefined;
  }

  claimsFilter(filter: string): boolean {
    return this.#protocols.some((protocol) => protocol.claimsFilter?.(filter) === true);
  }

  grantsFilter(filter: string, client: DeviceClient): boolean {
    return this.#protocols.some((protocol) => protocol.grantsFilter?.(filter, client) === true);
  }

  encode(device: DeviceRef, command: DeviceCommand, client?: DeviceClient): EncodedCommand | DeviceFault {
    const protocol = this.#others.find(client, `${device.product}/${device.id}`) ?? (client && this.#usual.get(client));
    return (
      protocol?.encode(device, command, client) ?? {
        fault: 'topic-invalid',
        why: 'the device has sent no message that shows its protocol',
      }
    );
  }

  #rememberAll(client: DeviceClient, decoded: Decoded, protocol: DeviceProtocol): Decoded {
    if ('fault' in decoded || this.#usual.get(client) === protocol) return decoded;
    const remember = (item: DecodedItem): DecodedItem => {
      if (item.kind === 'more') return { kind: 'more', read: () => this.#rememberAll(client, item.read(), protocol) };
      if ('device' in item) this.#remember(client, item.device, protocol);
      if ('via' in item && item.via !== undefined) this.#remember(client, item.via, protocol);
      return item;
    };
    return 'kind' in decoded ? remember(decoded) : decoded.map(remember);
  }

  #remember(client: DeviceClient, { product, id }: DeviceRef, protocol: DeviceProtocol): void {
    const usual = this.#usual.get(client);
    if (usual === undefined) this.#usual.set(client, protocol);
    else if (usual !== protocol) this.#others.set(client, `${product}/${id}`, protocol);
  }
}
