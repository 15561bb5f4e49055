import { filtersOverlap, findTopicFault } from '../../../../io/mqtt/machine/topic-filter.js';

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
    const isUsable = topic.length <= topicCharactersMax && findTopicFault(topic) === undefined;
    if (!isUsable || this.#topics.size >= topicsMax) return true;
    this.#topics.add(topic);
    const [first, ...levels] = topic.split('/', levelsMax);
    for (const [index, level] of levels.entries()) {
      const filter = `${first}/${'+/'.repeat(index)}${level}/#`;
      const count = this.#counts.get(filter);
      if (count !== undefined || this.#counts.size < filtersMax) this.#counts.set(filter, (count ?? 0) + 1);
    }
    return true;
  }

  /** The next filter to subscribe to; `undefined` if there is none now. */
  next(): string | undefined {
    while (this.#asked < this.#counts.size) {
      const filter = this.#unasked.next().value ?? '';
      this.#asked += 1;
      if ((this.#counts.get(filter) ?? 0) <= answerMax) return filter;
    }
    return undefined;
  }
}

/** The parts of a filter that lie within the allowed ones. A broker may disconnect a client that asks for more than its rights. */
export function limitFilter(filter: string, allowed: readonly string[]): readonly string[] {
  const parts = allowed.filter((other) => filtersOverlap(filter, other)).map((other) => intersect(filter, other));
  return [...new Set(parts)].filter((part) => part !== '');
}

/** The filters MUST overlap. */
function intersect(one: string, other: string): string {
  const [left, right] = [one.split('/'), other.split('/')];
  const levels: string[] = [];
  for (const [index, level] of left.entries()) {
    if (level === '#') return [...levels, ...right.slice(index)].join('/');
    if (right[index] === '#') return [...levels, ...left.slice(index)].join('/');
    levels.push(level === '+' ? (right[index] ?? level) : level);
  }
  return levels.join('/');
}

/** A filter with a larger answer may fill the queue of the broker again. */
const answerMax = 500;
const topicsMax = 100_000;
/** Longer topics are not remembered, because each may have 64 KiB. */
const topicCharactersMax = 256;
const filtersMax = 20_000;
const levelsMax = 5;
