import type { Delivery } from './delivery.js';

/**
 * Keeps a retained message at QoS 0 behind one of the same topic that waits in the queue of a session. Otherwise the subscriber would end with the older value,
 * such as the will of a device that is online again. Behind each queued message it keeps only the last one.
 */
export class HeldChanges {
  /** By topic: the last retained message in the queue. */
  readonly #lastQueued = new Map<string, Delivery>();
  readonly #behind = new Map<Delivery, Delivery>();
  readonly #onReplaced: (delivery: Delivery) => void;

  constructor(onReplaced: (delivery: Delivery) => void) {
    this.#onReplaced = onReplaced;
  }

  onQueued(delivery: Delivery): void {
    this.#lastQueued.set(delivery.message.topic, delivery);
  }

  /** Returns false if the message need not wait. */
  hold(delivery: Delivery): boolean {
    const queued = this.#lastQueued.get(delivery.message.topic);
    if (queued === undefined) return false;
    const earlier = this.#behind.get(queued);
    if (earlier !== undefined) this.#onReplaced(earlier);
    this.#behind.set(queued, delivery);
    return true;
  }

  /** A message has left the queue. Returns the one that waited behind it. */
  release(queued: Delivery): Delivery | undefined {
    const { topic } = queued.message;
    if (this.#lastQueued.get(topic) === queued) this.#lastQueued.delete(topic);
    const held = this.#behind.get(queued);
    this.#behind.delete(queued);
    return held;
  }
}
