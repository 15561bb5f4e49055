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

  /** What follows the id in the message for a further subscription. */
  find(event: BusEvent): string | undefined {
    return event === this.#event ? this.#afterId : undefined;
  }
}

/** The message of an event, from a result of `ShortEvent.find`. */
export function toEventText(id: number, afterId: string): string {
  return `{"type":"event","id":${id}${afterId}`;
}
