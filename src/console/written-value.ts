import type { BusEvent } from '../cluster/bus/api.js';

interface Written {
  readonly event: BusEvent;
  readonly json: string;
  readonly readers: Set<object>;
}

/** The JSON of a value that one subscription has written, for the other subscriptions that get the event now. */
export class WrittenValue {
  #written: Written | undefined;

  keep(event: BusEvent, reader: object, json: string): void {
    if (this.#written === undefined) void Promise.resolve().then(() => (this.#written = undefined));
    this.#written = { event, json, readers: new Set([reader]) };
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
