import type { BusEvent } from '../cluster/bus/api.ts';

/** The JSON of a message before and after that of its value. */
export type JsonAffixes = readonly [before: string, after: string];

/** Messages up to this length are not cached. Each subscription serializes them itself. */
const sharedTextLength = 512;

interface CachedJson {
  readonly event: BusEvent;
  readonly json: string;
  /** The subscriptions that have already used `json`. */
  readonly readers: Set<object>;
}

/**
 * Avoids serializing a large event once for each client that watches it. The first subscription stores the JSON of the
 * value, and the other subscriptions that receive the same event reuse it. `reader` is any object that identifies a
 * subscription. The cache holds one event, and is cleared in a microtask.
 */
export class ValueJsonCache {
  #cached: CachedJson | undefined;

  /**
   * Caches the value's part of `text`, the JSON of a whole message. `toEnds` returns the JSON before and after the
   * value. Returns the cached part, if any.
   */
  store(event: BusEvent, reader: object, text: string, toEnds: () => JsonAffixes): string | undefined {
    if (text.length <= sharedTextLength) return undefined;
    const [before, after] = toEnds();
    // The prefix does not match if the value has no JSON form, because its field is then omitted.
    if (!text.startsWith(before)) return undefined;
    if (this.#cached === undefined) void Promise.resolve().then(() => (this.#cached = undefined));
    this.#cached = { event, json: text.slice(before.length, -after.length), readers: new Set([reader]) };
    return this.#cached.json;
  }

  /**
   * Returns the cached JSON of the event's value. A second call by the same subscription clears the cache, because it
   * means that the value was published again and may have changed.
   */
  find({ topic, value }: BusEvent, reader: object): string | undefined {
    const cached = this.#cached;
    if (cached?.event.topic !== topic || cached.event.value !== value) return undefined;
    if (cached.readers.has(reader)) {
      this.#cached = undefined;
      return undefined;
    }
    cached.readers.add(reader);
    return cached.json;
  }
}
