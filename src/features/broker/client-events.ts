import type { LimitedLog } from '../../base/limited-log.ts';
import { topicLengthMax } from '../../base/limits.ts';
import { topicSegment } from '../../base/topic.ts';
import type { ConnectionRecord } from './machine/slot/records.ts';
import { offlineMsMax } from './cluster/offline-events.ts';
import type { BusApi } from '../../cluster/bus/api.ts';
import { recoverReport } from '../../cluster/bus/unconfirmed.ts';
import { busRootOf, findTenant, toOwnName, stripTenantPrefixes } from '../../base/tenant-names.ts';

type ClientFields = Readonly<Record<string, unknown>>;

/**
 * Called when a client has connected or disconnected. `hasTenant` is true for a tenant's client, and `createFields`
 * builds the details of the event on demand.
 */
export type OnPresence = (isOnline: boolean, hasTenant: boolean, createFields: () => ClientFields) => void;

/**
 * Publishes the lifecycle events of clients on `/mqtt-client/{clientId}/{event}`. For a tenant's client, the topic and
 * the names are in the tenant's namespace.
 */
export class ClientEvents {
  readonly #bus: BusApi;
  readonly #log: LimitedLog;
  readonly #onPresence: OnPresence;
  /** Resolves when all `offline` events published so far have reached the other nodes. */
  #arrived: Promise<void> = Promise.resolve();

  constructor(bus: BusApi, log: LimitedLog, onPresence: OnPresence) {
    this.#bus = bus;
    this.#log = log;
    this.#onPresence = onPresence;
  }

  publish(
    event: 'online' | 'offline' | 'subscribed' | 'unsubscribed',
    // The cluster-wide id includes the tenant. Events use the id without it.
    { clientId: clusterId, connection }: { readonly clientId: string; readonly connection: ConnectionRecord },
    details: Readonly<Record<string, unknown>>,
  ): void {
    const { id, node, user, remote } = connection;
    const tenant = findTenant(clusterId);
    const clientId = toOwnName(clusterId);
    const root = busRootOf(tenant);
    const fullSegment = topicSegment(clientId);
    // A long id is truncated in the topic. The event's value has the full id.
    const segment =
      fullSegment.length <= topicLengthMax - 32 - root.length
        ? fullSegment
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
      ...(tenant !== undefined && typeof filter === 'string' && { filter: stripTenantPrefixes(tenant, filter) }),
    }));
  }

  /**
   * Resolves when the `offline` events published so far have reached the nodes of their subscribers, or after
   * `offlineMsMax`.
   */
  whenArrived(): Promise<void> {
    return this.#arrived;
  }

  #send(event: string, topic: string, createFields: () => ClientFields): void {
    // A hook of the bus may refuse the topic.
    const report = (error: unknown): void =>
      this.#log.warn('an event on /mqtt-client was not published', { event, error });
    try {
      // Only `offline` is confirmed, so that the client's next `online` from another node can wait for it.
      if (event !== 'offline' || this.#bus.staysLocal?.(topic, {}) === true) this.#bus.publish(topic, createFields);
      else {
        const earlier = this.#arrived;
        const confirmed = this.#bus.publishConfirmed(topic, createFields, {
          level: 'delivered',
          timeoutMs: offlineMsMax,
        });
        this.#arrived = confirmed
          .catch(recoverReport)
          .catch(report)
          .then(() => earlier);
      }
    } catch (error) {
      report(error);
    }
  }
}
