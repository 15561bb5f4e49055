import { BoundedMap } from '../../../../base/collections/bounded-map.ts';

/**
 * Keeps an outdated retained message from following a newer one in the queue of a persistent session. It runs in the
 * session's _slot_, the partition of the sessions that stores that queue. The node of the connection reads the retained
 * messages for a new subscription and sends them to the slot, and a live message from another node can overtake them.
 *
 * So this class tracks the sessions that have subscribed recently, and the retained topics on which they have since
 * received a live message. The slot drops the older message if `isReplaced`. This state is not stored, because it
 * matters only while both messages are in flight.
 */
export class NewSubscribers {
  readonly #byClient = new Map<string, { readonly at: number; topics: BoundedMap<string, true> | undefined }>();

  onSubscribe(clientId: string, now: number): void {
    this.#byClient.set(clientId, { at: now, topics: undefined });
  }

  /** Records that the session has received a message that replaces the retained one of its topic. */
  onReplaced(clientId: string, topic: string): void {
    const found = this.#byClient.get(clientId);
    if (found !== undefined) (found.topics ??= new BoundedMap(topicsMax)).set(topic, true);
  }

  isReplaced(clientId: string, topic: string): boolean {
    return this.#byClient.get(clientId)?.topics?.has(topic) === true;
  }

  sweep(now: number): void {
    for (const [clientId, { at }] of this.#byClient) if (now - at >= trackingMs) this.#byClient.delete(clientId);
  }
}

/**
 * Number of recent topics that are tracked per session. Only the most recent matter: once the newer message has reached
 * the node of the connection, that node no longer sends the older one to the slot.
 */
const topicsMax = 1000;
/** How long a session is tracked after it has subscribed. */
const trackingMs = 60_000;
