import { hashText } from '../../../base/hash.js';

/**
 * Numbers for the topics that this node publishes, so that a link carries each topic's text only once. A topic gets a
 * number when it is used a second time, so topics used once take no numbers. Beyond the limit, topics travel as text.
 */
export class TopicNumbers {
  readonly #max: number;
  readonly #numbers = new Map<string, number>();
  readonly #seen = new Uint32Array(4096);

  constructor(max: number = topicNumbersMax) {
    this.#max = max;
  }

  /** The number of a topic, from 1; 0 means that it travels as text. */
  number(topic: string): number {
    const known = this.#numbers.get(topic);
    if (known !== undefined) return known;
    if (this.#numbers.size >= this.#max) return 0;
    const hash = hashText(topic);
    const at = hash % this.#seen.length;
    if (this.#seen[at] !== hash) {
      this.#seen[at] = hash;
      return 0;
    }
    const number = this.#numbers.size + 1;
    this.#numbers.set(topic, number);
    return number;
  }
}

/** Most numbered topics of one epoch. Every peer stores this many texts for each of its peers. */
export const topicNumbersMax = 65_536;
