import type { PublishPacket } from './packets.js';

/** Counts the bytes of the heap by which a table of aliases grows or shrinks. */
export interface AliasCapacity {
  /** Returns false, and counts nothing, if there is no capacity. */
  keep(bytes: number): boolean;
}

/** The topic aliases that a client has set on this connection (MQTT 5, 3.3.2.3.4). */
export class IncomingAliases {
  readonly #aliasMax: number;
  readonly #capacity: AliasCapacity;
  #topics: Map<number, string> | undefined;

  constructor(aliasMax: number, capacity: AliasCapacity) {
    this.#capacity = capacity;
    this.#aliasMax = aliasMax;
  }

  /** The topic of a packet. `alias`: the alias is 0 or above the maximum. `unknown`: neither a topic nor a known alias. `full`: no capacity for it. */
  resolve({
    topic,
    properties: { topicAlias },
  }: PublishPacket): { readonly topic: string } | 'alias' | 'unknown' | 'full' {
    if (topicAlias === undefined) return topic === '' ? 'unknown' : { topic };
    if (topicAlias === 0 || topicAlias > this.#aliasMax) return 'alias';
    if (topic !== '') {
      if (!this.#capacity.keep(findCost(topic) - findCost(this.#topics?.get(topicAlias)))) return 'full';
      (this.#topics ??= new Map()).set(topicAlias, topic);
      return { topic };
    }
    const known = this.#topics?.get(topicAlias);
    return known === undefined ? 'unknown' : { topic: known };
  }
}

/** The topic aliases towards a client: its first topics get one, until there are as many as it allows, or there is no capacity. */
export class OutgoingAliases {
  readonly #aliasMax: number;
  readonly #aliases = new Map<string, number>();
  readonly #capacity: AliasCapacity;

  constructor(aliasMax: number, capacity: AliasCapacity) {
    this.#capacity = capacity;
    this.#aliasMax = aliasMax;
  }

  /** The alias of a topic, and whether the client knows it already. `undefined` if the topic has none. */
  find(topic: string): { readonly alias: number; readonly isKnown: boolean } | undefined {
    const known = this.#aliases.get(topic);
    if (known !== undefined) return { alias: known, isKnown: true };
    if (this.#aliases.size >= this.#aliasMax || topic.length < shortTopicLength) return undefined;
    if (!this.#capacity.keep(findCost(topic))) return undefined;
    const alias = this.#aliases.size + 1;
    this.#aliases.set(topic, alias);
    return { alias, isKnown: false };
  }

  /** The packet with the topic was not sent, so the client does not know the alias. */
  forget(topic: string): void {
    const alias = this.#aliases.get(topic);
    // Only the last one can be given again, because the numbers are counted.
    if (alias !== this.#aliases.size) return;
    this.#aliases.delete(topic);
    this.#capacity.keep(-findCost(topic));
  }
}

function findCost(topic: string | undefined): number {
  return topic === undefined ? 0 : 64 + 2 * topic.length;
}

/** An alias takes three bytes, so it saves nothing for a short topic. */
const shortTopicLength = 4;
