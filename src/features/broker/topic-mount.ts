import { findOwnName, mqttRootOf } from '../../base/tenant-names.js';
import { Message } from '../../io/mqtt/machine/message.js';
import type { ClientPacket, ConnectPacket, UserProperty } from '../../io/mqtt/machine/packets.js';
import { parseFilter } from '../../io/mqtt/machine/topic-filter.js';

/**
 * Translates between the topics of a client and those of the broker, for a tenant and for the `mountPoint` of a listener. It is the only
 * place: all other parts of the broker see whole topics.
 */
export class TopicMount {
  readonly #tenant: string | undefined;
  readonly #root: string;
  /** The option `delayed`. Without it `$delayed/…` is an ordinary topic, which must not leave the mount. */
  readonly #delays: boolean;

  /** `undefined` if there is nothing to translate. */
  static find(tenant: string | undefined, mountPoint = '', delays = true): TopicMount | undefined {
    return tenant === undefined && mountPoint === '' ? undefined : new TopicMount(tenant, mountPoint, delays);
  }

  private constructor(tenant: string | undefined, mountPoint: string, delays: boolean) {
    this.#delays = delays;
    this.#tenant = tenant;
    this.#root = mqttRootOf(tenant) + mountPoint;
  }

  /** Says whether the client has a name for a topic of the broker. */
  has(topic: string): boolean {
    return topic.length > this.#root.length && topic.startsWith(this.#root);
  }

  mountWill(connect: ConnectPacket): ConnectPacket {
    const { will } = connect;
    return will === undefined ? connect : { ...connect, will: { ...will, topic: this.#root + will.topic } };
  }

  /** A packet of the client with the topics of the broker. */
  mount(packet: ClientPacket): ClientPacket {
    // An empty topic stands for an alias, which was set with the whole topic.
    if (packet.kind === 'publish' && packet.topic !== '') return { ...packet, topic: this.#toTopic(packet.topic) };
    if (packet.kind === 'unsubscribe') return { ...packet, filters: packet.filters.map((one) => this.#toFilter(one)) };
    if (packet.kind !== 'subscribe') return packet;
    return { ...packet, filters: packet.filters.map((one) => ({ ...one, filter: this.#toFilter(one.filter) })) };
  }

  /** A message that `has` allows, as the client gets it. */
  unmount({ topic, payload, qos, retain, properties }: Message): Message {
    const userProperties = properties?.userProperties?.map((one) => this.#toOwnProperty(one));
    return new Message({
      topic: topic.slice(this.#root.length),
      payload,
      qos,
      retain,
      properties: userProperties === undefined ? properties : { ...properties, userProperties },
    });
  }

  /** The request for a delay is no part of the topic. */
  #toTopic(topic: string): string {
    const delay = this.#delays && topic.charCodeAt(0) === 0x24 ? (/^\$delayed\/\d+\//.exec(topic)?.[0] ?? '') : '';
    return delay + this.#root + topic.slice(delay.length);
  }

  /** A filter that is not valid stays so. */
  #toFilter(text: string): string {
    const filter = parseFilter(text)?.filter;
    return filter === undefined ? text : text.slice(0, -filter.length) + this.#root + filter;
  }

  /** The broker names the sender of a message for one client. */
  #toOwnProperty(property: UserProperty): UserProperty {
    const [name, value] = property;
    if (name !== 'sender' || this.#tenant === undefined) return property;
    return [name, findOwnName(this.#tenant, value) ?? value];
  }
}
