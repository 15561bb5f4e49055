import { findOwnName, mqttRootOf } from '../../base/tenant-names.ts';
import { Message } from '../../io/mqtt/machine/message.ts';
import type { ClientPacket, ConnectPacket, UserProperty } from '../../io/mqtt/machine/packets.ts';
import { parseFilter } from '../../io/mqtt/machine/topic-filter.ts';

/**
 * Translates between a client's topics and the broker's, by adding or removing the prefix of its tenant and the
 * listener's `mountPoint`. All other parts of the broker see full topics.
 */
export class TopicMount {
  readonly #tenant: string | undefined;
  readonly #root: string;
  /** The option `delayed`. If false, `$delayed/…` is an ordinary topic, and must get the prefix like any other. */
  readonly #isDelayedEnabled: boolean;

  /** Creates a mount, or returns `undefined` if there is no prefix. */
  static find(tenant: string | undefined, mountPoint = '', delays = true): TopicMount | undefined {
    return tenant === undefined && mountPoint === '' ? undefined : new TopicMount(tenant, mountPoint, delays);
  }

  private constructor(tenant: string | undefined, mountPoint: string, delays: boolean) {
    this.#isDelayedEnabled = delays;
    this.#tenant = tenant;
    this.#root = mqttRootOf(tenant) + mountPoint;
  }

  /** Whether a broker topic lies below the mount, and so is visible to the client. */
  has(topic: string): boolean {
    return topic.length > this.#root.length && topic.startsWith(this.#root);
  }

  mountWill(connect: ConnectPacket): ConnectPacket {
    const { will } = connect;
    return will === undefined ? connect : { ...connect, will: { ...will, topic: this.#root + will.topic } };
  }

  /** Adds the prefix to the topics or filters of a client's packet. */
  mount(packet: ClientPacket): ClientPacket {
    // An empty topic refers to an alias, whose topic already has the prefix.
    if (packet.kind === 'publish' && packet.topic !== '') return { ...packet, topic: this.#toTopic(packet.topic) };
    if (packet.kind === 'unsubscribe') return { ...packet, filters: packet.filters.map((one) => this.#toFilter(one)) };
    if (packet.kind !== 'subscribe') return packet;
    return { ...packet, filters: packet.filters.map((one) => ({ ...one, filter: this.#toFilter(one.filter) })) };
  }

  /** Removes the prefix from a message for the client. Its topic must satisfy `has`. */
  unmount({ topic, payload, qos, retain, properties }: Message): Message {
    const userProperties = properties?.userProperties?.map((one) => this.#stripTenantFromSender(one));
    return new Message({
      topic: topic.slice(this.#root.length),
      payload,
      qos,
      retain,
      properties: userProperties === undefined ? properties : { ...properties, userProperties },
    });
  }

  /** Adds the prefix to a topic, after a leading `$delayed/{seconds}/`. */
  #toTopic(topic: string): string {
    // 0x24 is `$`. Checking it first spares ordinary topics the regular expression.
    const delay =
      this.#isDelayedEnabled && topic.charCodeAt(0) === 0x24 ? (/^\$delayed\/\d+\//.exec(topic)?.[0] ?? '') : '';
    return delay + this.#root + topic.slice(delay.length);
  }

  /** Adds the prefix to a filter, after its share name. An invalid filter is returned unchanged. */
  #toFilter(text: string): string {
    const filter = parseFilter(text)?.filter;
    return filter === undefined ? text : text.slice(0, -filter.length) + this.#root + filter;
  }

  /** Removes the tenant from the user property `sender`, which the broker adds to direct messages. */
  #stripTenantFromSender(property: UserProperty): UserProperty {
    const [name, value] = property;
    if (name !== 'sender' || this.#tenant === undefined) return property;
    return [name, findOwnName(this.#tenant, value) ?? value];
  }
}
