import { BoundedMap } from '../../../../base/collections/bounded-map.js';

/**
 * The stored sessions that have subscribed lately, and the retained topics that they have got live since. The node of the connection sends the retained messages
 * of a subscription to the slot, and a newer message of another node can overtake them. It is not stored: it matters only while both are on their way.
 */
export class NewSubscribers {
  readonly #all = new Map<string, { readonly at: number; topics: BoundedMap<string, true> | undefined }>();

  onSubscribe(clientId: string, now: number): void {
    this.#all.set(clientId, { at: now, topics: undefined });
  }

  /** The session has got a message that replaces the retained one of its topic. */
  onReplaced(clientId: string, topic: string): void {
    const found = this.#all.get(clientId);
    if (found !== undefined) (found.topics ??= new BoundedMap(topicsMax)).set(topic, true);
  }

  isReplaced(clientId: string, topic: string): boolean {
    return this.#all.get(clientId)?.topics?.has(topic) === true;
  }

  sweep(now: number): void {
    for (const [clientId, { at }] of this.#all) if (now - at >= newMs) this.#all.delete(clientId);
  }
}

/** The last topics are enough: the node of the connection leaves out those whose new message it has seen on the bus. */
const topicsMax = 1000;
const newMs = 60_000;
