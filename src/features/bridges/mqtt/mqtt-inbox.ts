import { propertiesToHeaders } from '../../broker/api/event-message.js';
import type { PublishPacket, SubscribeFilter } from '../../../io/mqtt/machine/packets.js';
import { matchesFilter, parseFilter } from '../../../io/mqtt/machine/topic-filter.js';
import type { ReceivedMessage } from '../api/bridge.js';
import type { MqttSettings } from './mqtt-settings.js';

/** A message that is not acknowledged yet. */
interface Arrival extends ReceivedMessage, Pick<PublishPacket, 'qos' | 'packetId'> {}

const messagesMax = 10_000;
const bytesMax = 32 * 1024 * 1024;

/** The messages that one connection has received. */
export class MqttInbox {
  readonly #subscriptions: MqttSettings['subscriptions'];
  readonly #filters: readonly string[];
  readonly #arrivals: Arrival[] = [];
  #bytes = 0;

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

  /** What to subscribe to. The parts of a split bridge share each subscription as this group. */
  filters(group: string | undefined): readonly SubscribeFilter[] {
    // MQTT forbids No Local in a shared subscription.
    return this.#subscriptions.map((item) => {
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
    this.#arrivals.push({ route, topic, payload: new Uint8Array(payload), headers, qos, packetId });
  }

  /** A message that is only acknowledged, in its turn. */
  addSkipped(packet: Pick<PublishPacket, 'topic' | 'qos' | 'packetId'>): void {
    this.#arrivals.push({ ...packet, route: -1, payload: new Uint8Array(0) });
  }

  take(): readonly Arrival[] {
    this.#bytes = 0;
    return this.#arrivals.splice(0);
  }
}
