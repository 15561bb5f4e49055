import type { PublishPacket } from './packets.js';

/** The topic aliases that a client has set on this connection (MQTT 5, 3.3.2.3.4). */
export class IncomingAliases {
  readonly #aliasMax: number;
  #topics: Map<number, string> | undefined;

  constructor(aliasMax: number) {
    this.#aliasMax = aliasMax;
  }

  /** The topic of a packet. `alias`: the alias is 0 or above the maximum. `unknown`: neither a topic nor a known alias. */
  resolve({ topic, properties: { topicAlias } }: PublishPacket): { readonly topic: string } | 'alias' | 'unknown' {
    if (topicAlias === undefined) return topic === '' ? 'unknown' : { topic };
    if (topicAlias === 0 || topicAlias > this.#aliasMax) return 'alias';
    if (topic !== '') {
      (this.#topics ??= new Map()).set(topicAlias, topic);
      return { topic };
    }
    const known = this.#topics?.get(topicAlias);
    return known === undefined ? 'unknown' : { topic: known };
  }
}

/** The topic aliases towards a client: its first topics get one, until there are as many as it allows. */
export class OutgoingAliases {
  readonly #aliasMax: number;
  readonly #aliases = new Map<string, number>();

  constructor(aliasMax: number) {
    this.#aliasMax = aliasMax;
  }

  /** The alias of a topic, and whether the client knows it already. `undefined` if the topic has none. */
  find(topic: string): { readonly alias: number; readonly isKnown: boolean } | undefined {
    const known = this.#aliases.get(topic);
    if (known !== undefined) return { alias: known, isKnown: true };
    if (this.#aliases.size >= this.#aliasMax || topic.length < shortTopicLength) return undefined;
    const alias = this.#aliases.size + 1;
    this.#aliases.set(topic, alias);
    return { alias, isKnown: false };
  }

  /** The packet with the topic was not sent, so the client does not know the alias. */
  forget(topic: string): void {
    const alias = this.#aliases.get(topic);
    // Only the last one can be given again, because the numbers are counted.
    if (alias === this.#aliases.size) this.#aliases.delete(topic);
  }
}

/** An alias takes three bytes, so it saves nothing for a short topic. */
const shortTopicLength = 4;
