import type { PublishPacket } from './packets.ts';

/** The heap budget to which an alias table charges its entries. */
export interface AliasCapacity {
  /**
   * Reserves `bytes`, or releases them if negative. Returns false, and reserves nothing, if the budget is exhausted.
   */
  tryRetain(bytes: number): boolean;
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

  /**
   * Resolves the topic of a PUBLISH, and records the alias if the packet defines one. The errors are:
   * - `alias`: the alias is 0 or above the maximum.
   * - `unknown`: the packet has neither a topic nor a known alias.
   * - `full`: there is no capacity to store the alias.
   */
  resolve({
    topic,
    properties: { topicAlias },
  }: PublishPacket): { readonly topic: string } | 'alias' | 'unknown' | 'full' {
    if (topicAlias === undefined) return topic === '' ? 'unknown' : { topic };
    if (topicAlias === 0 || topicAlias > this.#aliasMax) return 'alias';
    if (topic !== '') {
      if (!this.#capacity.tryRetain(estimateAliasBytes(topic) - estimateAliasBytes(this.#topics?.get(topicAlias)))) {
        return 'full';
      }
      (this.#topics ??= new Map()).set(topicAlias, topic);
      return { topic };
    }
    const aliasedTopic = this.#topics?.get(topicAlias);
    return aliasedTopic === undefined ? 'unknown' : { topic: aliasedTopic };
  }
}

/**
 * The topic aliases that the server assigns for a client. Topics get aliases in order of first use, until the client's
 * maximum or the capacity is reached.
 */
export class OutgoingAliases {
  readonly #aliasMax: number;
  readonly #aliases = new Map<string, number>();
  readonly #capacity: AliasCapacity;

  constructor(aliasMax: number, capacity: AliasCapacity) {
    this.#capacity = capacity;
    this.#aliasMax = aliasMax;
  }

  /**
   * Returns the alias of a topic, assigning one if possible, and whether the client already knows it. Returns
   * `undefined` if the topic gets no alias.
   */
  find(topic: string): { readonly alias: number; readonly isKnown: boolean } | undefined {
    const existingAlias = this.#aliases.get(topic);
    if (existingAlias !== undefined) return { alias: existingAlias, isKnown: true };
    if (this.#aliases.size >= this.#aliasMax || topic.length < aliasedTopicLengthMin) return undefined;
    if (!this.#capacity.tryRetain(estimateAliasBytes(topic))) return undefined;
    const alias = this.#aliases.size + 1;
    this.#aliases.set(topic, alias);
    return { alias, isKnown: false };
  }

  /** Withdraws a new alias because the packet that would have introduced it was not sent. */
  forget(topic: string): void {
    const alias = this.#aliases.get(topic);
    // Only the newest alias can be withdrawn, because the next number is derived from the size of the map.
    if (alias !== this.#aliases.size) return;
    this.#aliases.delete(topic);
    this.#capacity.tryRetain(-estimateAliasBytes(topic));
  }
}

/** Estimated heap bytes of one alias entry. */
function estimateAliasBytes(topic: string | undefined): number {
  return topic === undefined ? 0 : 64 + 2 * topic.length;
}

/** Shortest topic that gets an alias. An alias takes three bytes, so it saves nothing for a shorter topic. */
const aliasedTopicLengthMin = 4;
