import { filtersOverlap, findTopicError } from '../../../../io/mqtt/machine/topic-filter.ts';

/**
 * Generates narrow topic filters, with which `RetainedReader` finds the retained messages that an external broker has
 * dropped from the large result of a wide subscription.
 *
 * MQTT cannot list topics, but topics share levels. In Home Assistant discovery, for example, all topics of one device
 * contain its id, and different devices have entities of the same name. So each level that occurs in few known topics
 * yields a filter with a small result: `homeassistant/sensor/plug1/power/config` yields `homeassistant/+/plug1/#` and
 * `homeassistant/+/+/power/#`. New topics in that result yield further filters.
 */
export class NarrowFilters {
  readonly #topics = new Set<string>();
  /**
   * How many known topics each filter matches. The initial filters match all topics of up to four levels. They find the
   * state topics of devices, which share no level with the discovery topics, and so would never be derived from them.
   */
  readonly #counts = new Map(['+', '+/+', '+/+/+', '+/+/+/+'].map((filter) => [filter, 0]));
  /** A live iterator over `#counts`, so it also yields filters that are added later. */
  readonly #untried = this.#counts.keys();
  #triedCount = 0;

  get topics(): number {
    return this.#topics.size;
  }

  /**
   * Records a topic. Returns false if it is already known. A topic beyond the limits is not stored, but counts as new.
   */
  add(topic: string): boolean {
    if (this.#topics.has(topic)) return false;
    const isUsable = topic.length <= topicCharactersMax && findTopicError(topic) === undefined;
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

  /** Returns the next filter to subscribe to, or `undefined` if there is none at the moment. */
  next(): string | undefined {
    while (this.#triedCount < this.#counts.size) {
      const filter = this.#untried.next().value ?? '';
      this.#triedCount += 1;
      if ((this.#counts.get(filter) ?? 0) <= matchesMax) return filter;
    }
    return undefined;
  }
}

/**
 * Intersects a filter with the allowed ones. A broker may disconnect a client that subscribes beyond its permissions.
 */
export function limitFilter(filter: string, allowed: readonly string[]): readonly string[] {
  const parts = allowed.filter((other) => filtersOverlap(filter, other)).map((other) => intersect(filter, other));
  return [...new Set(parts)].filter((part) => part !== '');
}

/** Returns the intersection of two filters, which MUST overlap. */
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

/** Max known topics of a filter that is still tried. A larger result could overflow the broker's queue again. */
const matchesMax = 500;
const topicsMax = 100_000;
/** Max length of a remembered topic. It bounds the memory, since a topic may have 64 KiB. */
const topicCharactersMax = 256;
const filtersMax = 20_000;
const levelsMax = 5;
