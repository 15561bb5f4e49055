import type { BusEvent } from '../../cluster/bus/api.ts';

/**
 * Longest message that is cached. The limit is low, because the event stays in memory until the next one replaces it.
 */
const cachedLengthMax = 4096;

/**
 * Caches the WebSocket message of the latest short event, so that an event for many subscriptions is serialized only
 * once. The bus passes the same event object to all subscriptions whose pattern captures no part of the topic, and
 * their messages differ only in the subscription's `id`.
 */
export class ShortEventCache {
  #event: BusEvent | undefined;
  #afterId = '';

  /** Caches the message of an event. `text` MUST begin with the fields `type` and `id`. */
  store(event: BusEvent, text: string): void {
    if (text.length > cachedLengthMax) return;
    this.#event = event;
    this.#afterId = text.slice(text.indexOf(',"value":'));
  }

  /** Returns the part of the message after the id, if this event is cached. */
  find(event: BusEvent): string | undefined {
    return event === this.#event ? this.#afterId : undefined;
  }
}

/** Builds the message of an event from a result of `ShortEventCache.find`. */
export function toEventMessage(id: number, afterId: string): string {
  return `{"type":"event","id":${id}${afterId}`;
}
