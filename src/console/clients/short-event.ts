import type { BusEvent } from '../../cluster/bus/api.js';

/** The event stays in memory until the next one comes. */
const keptLengthMax = 4096;

/** The message of the latest short event. The bus gives one object to all subscriptions without captures, and their messages differ only in the id. */
export class ShortEvent {
  #event: BusEvent | undefined;
  #afterId = '';

  /** `text` MUST begin with `type` and `id`. */
  keep(event: BusEvent, text: string): void {
    if (text.length > keptLengthMax) return;
    this.#event = event;
    this.#afterId = text.slice(text.indexOf(',"value":'));
  }

  /** The message for a further subscription. */
  find(event: BusEvent, id: number): string | undefined {
    return event === this.#event ? `{"type":"event","id":${id}${this.#afterId}` : undefined;
  }
}
