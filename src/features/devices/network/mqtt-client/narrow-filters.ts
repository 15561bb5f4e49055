/**
 * Finds the retained messages that a broker has dropped from a large answer. MQTT cannot list topics, but they share their levels: the entities of one
 * device have its id, and devices have entities of the same name. So each level that few known topics have gives a filter with a small answer, and
 * its new topics give further filters.
 */
export class NarrowFilters {
  readonly #topics = new Set<string>();
  /** How many topics each filter is known to match. States share no level with discovery messages, but their topics are shorter. */
  readonly #counts = new Map(['+', '+/+', '+/+/+', '+/+/+/+'].map((filter) => [filter, 0]));
  /** It also reaches the filters that are added later. */
  readonly #unasked = this.#counts.keys();
  #asked = 0;

  get topics(): number {
    return this.#topics.size;
  }

  /** Returns false for a topic that is known. */
  add(topic: string): boolean {
    if (this.#topics.has(topic)) return false;
    if (this.#topics.size >= topicsMax) return true;
    this.#topics.add(topic);
    const [first, ...levels] = topic.split('/', levelsMax);
    for (const [index, level] of levels.entries()) {
      const filter = `${first}/${'+/'.repeat(index)}${level}/#`;
      this.#counts.set(filter, (this.#counts.get(filter) ?? 0) + 1);
    }
    return true;
  }

  /** The next filter to subscribe to; `undefined` if there is none now. */
  next(): string | undefined {
    while (this.#asked < Math.min(this.#counts.size, filtersMax)) {
      const filter = this.#unasked.next().value ?? '';
      this.#asked += 1;
      if ((this.#counts.get(filter) ?? 0) <= answerMax) return filter;
    }
    return undefined;
  }
}

/** A filter with a larger answer may fill the queue of the broker again. */
const answerMax = 500;
const topicsMax = 100_000;
const filtersMax = 20_000;
const levelsMax = 5;
