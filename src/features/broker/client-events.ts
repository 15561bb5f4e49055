import type { LimitedLog } from '../../core/limited-log.js';
import { topicLengthMax } from '../../core/limits.js';
import { topicSegment } from '../../core/topic.js';
import type { ConnectionRecord } from './machine/slot/records.js';
import type { BusApi } from '../../cluster/bus/api.js';
import { busRootOf, findTenant, toOwnName, toOwnText } from '../../core/tenant-names.js';

type ClientFields = Readonly<Record<string, unknown>>;

/** Learns that a client has come or gone. */
export type OnPresence = (isOnline: boolean, hasTenant: boolean, createFields: () => ClientFields) => void;

/** Publishes what clients do on `/mqtt-client/{clientId}/{event}`. For the client of a tenant, that topic and the names are the tenant's. */
export class ClientEvents {
  readonly #bus: BusApi;
  readonly #log: LimitedLog;
  readonly #onPresence: OnPresence;

  constructor(bus: BusApi, log: LimitedLog, onPresence: OnPresence) {
    this.#bus = bus;
    this.#log = log;
    this.#onPresence = onPresence;
  }

  publish(
    event: 'online' | 'offline' | 'subscribed' | 'unsubscribed',
    { clientId: clusterId, connection }: { readonly clientId: string; readonly connection: ConnectionRecord },
    details: Readonly<Record<string, unknown>>,
  ): void {
    const { id, node, user, remote } = connection;
    const tenant = findTenant(clusterId);
    const clientId = toOwnName(clusterId);
    const root = busRootOf(tenant);
    const whole = topicSegment(clientId);
    // The value has the whole id.
    const segment =
      whole.length <= topicLengthMax - 32 - root.length
        ? whole
        : topicSegment(Array.from(clientId).slice(0, 64).join(''));
    const { filter } = details;
    if (event === 'online' || event === 'offline') {
      const createFields = (): ClientFields => ({ clientId: clusterId, node, remote, user, ...details });
      this.#onPresence(event === 'online', tenant !== undefined, createFields);
    }
    try {
      this.#bus.publish(`${root}/mqtt-client/${segment}/${event}`, () => ({
        clientId,
        connection: id,
        node,
        remote,
        ...(user === undefined ? {} : { user }),
        ...details,
        ...(tenant !== undefined && typeof filter === 'string' && { filter: toOwnText(tenant, filter) }),
      }));
    } catch (error) {
      // A hook of the bus may refuse the topic.
      this.#log.warn('an event on /mqtt-client was not published', { event, error });
    }
  }
}
