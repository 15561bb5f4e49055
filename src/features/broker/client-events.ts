import type { LimitedLog } from '../../core/limited-log.js';
import { topicLengthMax } from '../../core/limits.js';
import { topicSegment } from '../../core/topic.js';
import type { ConnectionRecord } from './machine/slot/records.js';
import type { BusApi } from '../../cluster/bus/api.js';

/** Publishes what clients do on `/mqtt-client/{clientId}/{event}`. */
export class ClientEvents {
  readonly #bus: BusApi;
  readonly #log: LimitedLog;

  constructor(bus: BusApi, log: LimitedLog) {
    this.#bus = bus;
    this.#log = log;
  }

  publish(
    event: 'online' | 'offline' | 'subscribed' | 'unsubscribed',
    { clientId, connection }: { readonly clientId: string; readonly connection: ConnectionRecord },
    details: Readonly<Record<string, unknown>>,
  ): void {
    const { id, node, user, remote } = connection;
    const whole = topicSegment(clientId);
    // The value has the whole id.
    const segment =
      whole.length <= topicLengthMax - 32 ? whole : topicSegment(Array.from(clientId).slice(0, 64).join(''));
    try {
      this.#bus.publish(`/mqtt-client/${segment}/${event}`, () => ({
        clientId,
        connection: id,
        node,
        remote,
        ...(user === undefined ? {} : { user }),
        ...details,
      }));
    } catch (error) {
      // A hook of the bus may refuse the topic.
      this.#log.warn('an event on /mqtt-client was not published', { event, error });
    }
  }
}
