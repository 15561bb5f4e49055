import type { Delivery } from './delivery.ts';

/**
 * Preserves the order of retained messages for one `Session`. A message at QoS 0 normally bypasses the session's queue,
 * and could overtake a queued one of the same topic. The subscriber would then end up with the older value, such as the
 * will of a device that is online again.
 *
 * So a retained message at QoS 0 is held back until the queued one has left the queue. Only the latest message is held
 * behind each queued one, and `onReplaced` gets those that it displaces.
 */
export class HeldRetainedMessages {
  /** The last queued retained message of each topic. */
  readonly #lastQueued = new Map<string, Delivery>();
  /** Maps a queued message to the message that is held behind it. */
  readonly #behind = new Map<Delivery, Delivery>();
  readonly #onReplaced: (delivery: Delivery) => void;

  constructor(onReplaced: (delivery: Delivery) => void) {
    this.#onReplaced = onReplaced;
  }

  onQueued(delivery: Delivery): void {
    this.#lastQueued.set(delivery.message.topic, delivery);
  }

  /** Holds a message back if its topic has a queued one. Returns false if it can be sent now. */
  hold(delivery: Delivery): boolean {
    const queued = this.#lastQueued.get(delivery.message.topic);
    if (queued === undefined) return false;
    const earlier = this.#behind.get(queued);
    if (earlier !== undefined) this.#onReplaced(earlier);
    this.#behind.set(queued, delivery);
    return true;
  }

  /** Called when a message has left the queue. Returns the message that was held behind it. */
  release(queued: Delivery): Delivery | undefined {
    const { topic } = queued.message;
    if (this.#lastQueued.get(topic) === queued) this.#lastQueued.delete(topic);
    const held = this.#behind.get(queued);
    this.#behind.delete(queued);
    return held;
  }
}
