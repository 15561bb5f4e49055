import type { BusEvent } from '../cluster/bus/api.js';
import type { JsonEnds } from '../io/codec/json-writer.js';

/** A shorter message is written anew for each subscription. */
const sharedTextLength = 512;

interface Written {
  readonly event: BusEvent;
  readonly json: string;
  readonly readers: Set<object>;
}

/** The JSON of a value that one subscription has written, for the other subscriptions that get the event now. */
export class WrittenValue {
  #written: Written | undefined;

  /** Keeps the value from the text of a whole message. `toEnds` gives what stands before and after the value there. */
  keep(event: BusEvent, reader: object, text: string, toEnds: () => JsonEnds): void {
    if (text.length <= sharedTextLength) return;
    const [before, after] = toEnds();
    // A value that has no JSON is left out.
    if (!text.startsWith(before)) return;
    if (this.#written === undefined) void Promise.resolve().then(() => (this.#written = undefined));
    this.#written = { event, json: text.slice(before.length, -after.length), readers: new Set([reader]) };
  }

  /** If a subscription comes again, the value was published again and may have changed. */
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
