import { propertiesToHeaders } from '../../broker/api/event-message.ts';
import type { PublishPacket, SubscribeFilter } from '../../../io/mqtt/machine/packets.ts';
import { matchesFilter, parseFilter } from '../../../io/mqtt/machine/topic-filter.ts';
import type { ReceivedMessage, WaitingRetained } from '../api/bridge.ts';
import type { MqttSettings } from './mqtt-settings.ts';

/** A received message that has not been acknowledged yet. */
interface Arrival extends ReceivedMessage, Pick<PublishPacket, 'qos' | 'packetId'> {
  readonly headers?: Record<string, string>;
}

const messagesMax = 10_000;
const bytesMax = 32 * 1024 * 1024;

/**
 * Buffers the messages that one connection of an MQTT bridge has received from the remote broker, until the bridge
 * takes them. Each message gets as its `route` the index of the first matching subscription, or -1 if it is not to be
 * published. The inbox also builds the filters for SUBSCRIBE.
 *
 * After an outage, the bridge's outgoing queue may still hold retained messages that are newer than those on the remote
 * broker. The broker's values for those topics are *outdated*, and must not replace the newer ones in this cluster.
 */
export class MqttInbox {
  readonly #subscriptions: MqttSettings['subscriptions'];
  readonly #filters: readonly string[];
  readonly #arrivals: Arrival[] = [];
  #bytes = 0;
  #outdatedTopics: ReadonlySet<string> | undefined;
  /** True once the retain flag of a message was cleared because of `setOutdated`. */
  #hasClearedRetain = false;

  constructor({ subscriptions }: MqttSettings) {
    this.#subscriptions = subscriptions;
    this.#filters = subscriptions.map(({ filter }) => parseFilter(filter)?.filter ?? filter);
  }

  get hasMessages(): boolean {
    return this.#arrivals.length > 0;
  }

  get isFull(): boolean {
    return this.#arrivals.length >= messagesMax || this.#bytes >= bytesMax;
  }

  /** The subscription filters, without the `$share/group` prefix. */
  get topicFilters(): readonly string[] {
    return this.#filters;
  }

  /**
   * For each subscription, whether it must wait because it could deliver an outdated value. `waiting` has the topics of
   * the retained messages that are still queued. If that list is incomplete (`isPartial`), all subscriptions wait.
   */
  findSubscriptionsToDefer(waiting: WaitingRetained | undefined): readonly boolean[] {
    const topics = [...(waiting?.topics ?? [])];
    return this.#filters.map(
      (filter) => waiting?.isPartial === true || topics.some((topic) => matchesFilter(filter, topic)),
    );
  }

  /**
   * Sets the topics whose retained values on the broker are outdated. Incoming messages on them are still delivered,
   * but without the retain flag. Otherwise this cluster would retain the broker's old value while the broker gets this
   * cluster's, and the two would disagree.
   */
  setOutdated(topics: ReadonlySet<string> | undefined): void {
    this.#outdatedTopics = topics;
    for (const arrival of this.#arrivals) this.#clearOutdatedRetain(arrival);
  }

  /**
   * Returns the filters for SUBSCRIBE. If the bridge has several parallel connections, they use shared subscriptions
   * under the name `group`.
   */
  filters(group: string | undefined): readonly SubscribeFilter[] {
    // MQTT forbids No Local in a shared subscription.
    return this.#subscriptions.map((subscription) => {
      // A message whose retain flag was cleared may in fact have been newer than the queued one. So fetch the broker's
      // retained messages again, to end up with the same values: Retain Handling 0 sends them on every SUBSCRIBE, and 1
      // only for a new subscription.
      const item =
        this.#hasClearedRetain && subscription.retainHandling === 1
          ? { ...subscription, retainHandling: 0 as const }
          : subscription;
      if (parseFilter(item.filter)?.group !== undefined) return { ...item, noLocal: false };
      return group === undefined ? item : { ...item, filter: `$share/${group}/${item.filter}`, noLocal: false };
    });
  }

  add({ topic, payload, qos, packetId, retain, properties }: PublishPacket): void {
    // A resumed session may have subscriptions from an older version of the bridge file. Their messages get the route
    // -1.
    const route = this.#filters.findIndex((filter) => matchesFilter(filter, topic));
    const headers = propertiesToHeaders(properties);
    if (qos > 0) headers['mqtt-qos'] = '1';
    if (this.#subscriptions[route]?.retain ?? retain) headers['mqtt-retain'] = '1';
    if (properties.messageExpiry !== undefined) headers['mqtt-expiry-ms'] = String(properties.messageExpiry * 1000);
    this.#bytes += payload.length;
    const arrival = { route, topic, payload: new Uint8Array(payload), headers, qos, packetId };
    this.#clearOutdatedRetain(arrival);
    this.#arrivals.push(arrival);
  }

  /** Adds a placeholder for a message that is not delivered, but must still be acknowledged in order. */
  addSkipped(packet: Pick<PublishPacket, 'topic' | 'qos' | 'packetId'>): void {
    this.#arrivals.push({ ...packet, route: -1, payload: new Uint8Array(0) });
  }

  take(): readonly Arrival[] {
    this.#bytes = 0;
    return this.#arrivals.splice(0);
  }

  #clearOutdatedRetain({ topic, headers }: Arrival): void {
    if (this.#outdatedTopics?.has(topic) !== true || headers?.['mqtt-retain'] === undefined) return;
    delete headers['mqtt-retain'];
    this.#hasClearedRetain = true;
  }
}
