import type { BusEvent } from '../cluster/bus/api.js';
import type { JsonAffixes } from '../io/codec/json-writer.js';

/** Messages up to this length are not cached. Each subscription serializes them itself. */
const sharedTextLength = 512;

interface Written {
  readonly event: BusEvent;
  readonly json: string;
  /** The subscriptions that have already used `json`. */
  readonly readers: Set<object>;
}

/**
 * Caches the JSON of the value that one subscription has serialized, for the other subscriptions that receive the same
 * event. The cache is cleared in a microtask.
 */
export class WrittenValue {
  #written: Written | undefined;

  /**
   * Caches the value's part of `text`, the JSON of a whole message. `toEnds` returns the JSON before and after the
   * value.
   */
  store(event: BusEvent, reader: object, text: string, toEnds: () => JsonAffixes): void {
    if (text.length <= sharedTextLength) return;
    const [before, after] = toEnds();
    // The prefix does not match if the value has no JSON form, because its field is then omitted.
    if (!text.startsWith(before)) return;
    if (this.#written === undefined) void Promise.resolve().then(() => (this.#written = undefined));
    this.#written = { event, json: text.slice(before.length, -after.length), readers: new Set([reader]) };
  }

  /**
   * Returns the cached JSON of the event's value. A second call by the same subscription clears the cache, because it
   * means that the value was published again and may have changed.
   */
  find({ topic, value }: BusEvent, reader: object): string | undefined {
    const written = this.#written;
    if (written?.event.topic !== topic || written.event.value !== value) return undefined;
    if (written.readers.has(reader)) {
      this.#written = undefined;
      return undefined;
    }
    written.readers.add(reader);
    return written.json;
  }
}
