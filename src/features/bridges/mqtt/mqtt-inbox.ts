import { propertiesToHeaders } from '../../broker/api/event-message.js';
import type { PublishPacket, SubscribeFilter } from '../../../io/mqtt/machine/packets.js';
import { matchesFilter, parseFilter } from '../../../io/mqtt/machine/topic-filter.js';
import type { ReceivedMessage, WaitingRetained } from '../api/bridge.js';
import type { MqttSettings } from './mqtt-settings.js';

/** A message that is not acknowledged yet. */
interface Arrival extends ReceivedMessage, Pick<PublishPacket, 'qos' | 'packetId'> {
  readonly headers?: Record<string, string>;
}

const messagesMax = 10_000;
const bytesMax = 32 * 1024 * 1024;

/** The messages that one connection has received. */
export class MqttInbox {
  readonly #subscriptions: MqttSettings['subscriptions'];
  readonly #filters: readonly string[];
  readonly #arrivals: Arrival[] = [];
  #bytes = 0;
  #outdated: ReadonlySet<string> | undefined;
  #hasPassedOver = false;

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

  /** Without the groups of shared subscriptions. */
  get topicFilters(): readonly string[] {
    return this.#filters;
  }

  /** For each subscription, whether it could bring an older value of one of these messages. */
  findHeld(waiting: WaitingRetained | undefined): readonly boolean[] {
    const topics = [...(waiting?.topics ?? [])];
    return this.#filters.map(
      (filter) => waiting?.isPartial === true || topics.some((topic) => matchesFilter(filter, topic)),
    );
  }

  /**
   * The bridge is about to replace what the server retains on these topics. Their messages still reach the subscribers, but are not retained
   * here, or the two sides would swap their values.
   */
  setOutdated(topics: ReadonlySet<string> | undefined): void {
    this.#outdated = topics;
    for (const arrival of this.#arrivals) this.#passOverOutdated(arrival);
  }

  /** What to subscribe to. The parts of a split bridge share each subscription as this group. */
  filters(group: string | undefined): readonly SubscribeFilter[] {
    // MQTT forbids No Local in a shared subscription.
    return this.#subscriptions.map((given) => {
      // One of those messages may have come after ours. Only the server knows which one it has kept.
      const item = this.#hasPassedOver && given.retainHandling === 1 ? { ...given, retainHandling: 0 as const } : given;
      if (parseFilter(item.filter)?.group !== undefined) return { ...item, noLocal: false };
      return group === undefined ? item : { ...item, filter: `$share/${group}/${item.filter}`, noLocal: false };
    });
  }

  add({ topic, payload, qos, packetId, retain, properties }: PublishPacket): void {
    // A kept session may have subscriptions of an older file. They have no route.
    const route = this.#filters.findIndex((filter) => matchesFilter(filter, topic));
    const headers = propertiesToHeaders(properties);
    if (qos > 0) headers['mqtt-qos'] = '1';
    if (this.#subscriptions[route]?.retain ?? retain) headers['mqtt-retain'] = '1';
    if (properties.messageExpiry !== undefined) headers['mqtt-expiry-ms'] = String(properties.messageExpiry * 1000);
    this.#bytes += payload.length;
    const arrival = { route, topic, payload: new Uint8Array(payload), headers, qos, packetId };
    this.#passOverOutdated(arrival);
    this.#arrivals.push(arrival);
  }

  /** A message that is only acknowledged, in its turn. */
  addSkipped(packet: Pick<PublishPacket, 'topic' | 'qos' | 'packetId'>): void {
    this.#arrivals.push({ ...packet, route: -1, payload: new Uint8Array(0) });
  }

  take(): readonly Arrival[] {
    this.#bytes = 0;
    return this.#arrivals.splice(0);
  }

  #passOverOutdated({ topic, headers }: Arrival): void {
    if (this.#outdated?.has(topic) !== true || headers?.['mqtt-retain'] === undefined) return;
    delete headers['mqtt-retain'];
    this.#hasPassedOver = true;
  }
}
