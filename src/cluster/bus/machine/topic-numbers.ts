import { hashText } from '../../../base/hash.ts';

/**
 * Assigns ids to the topics that this node publishes, so that a link carries each topic string only once. A topic gets
 * an id on its second use, so one-off topics consume none. Beyond the limit, topics are sent as strings.
 */
export class TopicNumbers {
  readonly #max: number;
  readonly #numbers = new Map<string, number>();
  /** Direct-mapped table of the hashes of topics that were used once. */
  readonly #seenOnce = new Uint32Array(4096);

  constructor(max: number = topicNumbersMax) {
    this.#max = max;
  }

  /** The id of a topic, from 1, or 0 if the topic must be sent as a string. */
  number(topic: string): number {
    const existingId = this.#numbers.get(topic);
    if (existingId !== undefined) return existingId;
    if (this.#numbers.size >= this.#max) return 0;
    const hash = hashText(topic);
    const at = hash % this.#seenOnce.length;
    if (this.#seenOnce[at] !== hash) {
      this.#seenOnce[at] = hash;
      return 0;
    }
    const number = this.#numbers.size + 1;
    this.#numbers.set(topic, number);
    return number;
  }
}

/**
 * Maximum number of topic ids during one run of a node. Ids are never reused, and a node stores up to this many strings
 * for each of its peers.
 */
export const topicNumbersMax = 65_536;
