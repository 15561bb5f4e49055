import { levelsCover } from '../../../io/mqtt/machine/topic-filter.js';

/** The topic filters that a client has subscribed to, with the quality of service that it was granted for each. */
export class GrantedFilters {
  readonly #filters = new Map<string, { readonly levels: readonly string[]; readonly qos: 0 | 1 }>();

  get size(): number {
    return this.#filters.size;
  }

  has(filter: string): boolean {
    return this.#filters.has(filter);
  }

  add(filter: string, qos: 0 | 1): void {
    const levels = filter.split('/');
    // `$share/{group}/{filter}`: the group takes no part in matching.
    this.#filters.set(filter, { levels: levels[0] === '$share' ? levels.slice(2) : levels, qos });
  }

  delete(filter: string): boolean {
    return this.#filters.delete(filter);
  }

  /** The highest quality of service of all matching filters; `undefined` if none matches. */
  findQos(topic: string): 0 | 1 | undefined {
    const levels = topic.split('/');
    let best: 0 | 1 | undefined;
    for (const { levels: filter, qos } of this.#filters.values()) {
      if ((best === undefined || qos > best) && levelsCover(filter, levels)) best = qos;
    }
    return best;
  }
}
