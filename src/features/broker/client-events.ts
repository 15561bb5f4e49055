import type { LimitedLog } from '../../base/limited-log.js';
import { topicLengthMax } from '../../base/limits.js';
import { topicSegment } from '../../base/topic.js';
import type { ConnectionRecord } from './machine/slot/records.js';
import { offlineMsMax } from './cluster/offline-events.js';
import type { BusApi } from '../../cluster/bus/api.js';
import { busRootOf, findTenant, toOwnName, toOwnText } from '../../base/tenant-names.js';

type ClientFields = Readonly<Record<string, unknown>>;

/** Learns that a client has come or gone. */
export type OnPresence = (isOnline: boolean, hasTenant: boolean, createFields: () => ClientFields) => void;

/** Publishes what clients do on `/mqtt-client/{clientId}/{event}`. For the client of a tenant, that topic and the names are the tenant's. */
export class ClientEvents {
  readonly #bus: BusApi;
  readonly #log: LimitedLog;
  readonly #onPresence: OnPresence;
  /** Stands for all events `offline` that are on their way to other nodes. */
  #arrived: Promise<void> = Promise.resolve();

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
    this.#send(event, `${root}/mqtt-client/${segment}/${event}`, () => ({
      clientId,
      connection: id,
      node,
      remote,
      ...(user === undefined ? {} : { user }),
      ...details,
      ...(tenant !== undefined && typeof filter === 'string' && { filter: toOwnText(tenant, filter) }),
    }));
  }

  /** Resolves when the events `offline` so far have reached the nodes of their subscribers, or after `offlineMsMax`. */
  whenArrived(): Promise<void> {
    return this.#arrived;
  }

  #send(event: string, topic: string, createFields: () => ClientFields): void {
    // A hook of the bus may refuse the topic.
    const report = (error: unknown): void =>
      this.#log.warn('an event on /mqtt-client was not published', { event, error });
    try {
      if (event !== 'offline' || this.#bus.staysLocal?.(topic, {}) === true) this.#bus.publish(topic, createFields);
      else {
        const earlier = this.#arrived;
        const confirmed = this.#bus.publishConfirmed(topic, createFields, { timeoutMs: offlineMsMax });
        this.#arrived = confirmed.catch(report).then(() => earlier);
      }
    } catch (error) {
      report(error);
    }
  }
}
