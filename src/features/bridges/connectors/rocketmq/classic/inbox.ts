import type { ReceivedMessage } from '../../../api/bridge.ts';

/** Passes received messages to the bridge. */
export type Deliver = (batch: readonly ReceivedMessage[]) => Promise<void>;

const deliverCountMax = 1000;
const deliverBytesMax = 4 * 1024 * 1024;

/**
 * Combines the messages that are pulled from several RocketMQ queues into one delivery to the bridge, because a broker
 * returns only 32 messages at a time and each delivery may wait for a disk. One delivery runs at a time, and what is
 * added meanwhile forms the next one.
 */
export class Inbox {
  readonly #deliver: Deliver;
  #lastDelivery: Promise<unknown> = Promise.resolve();
  #nextDelivery: { readonly sources: Iterable<ReceivedMessage>[]; readonly done: Promise<void> } | undefined;

  constructor(deliver: Deliver) {
    this.#deliver = deliver;
  }

  /**
   * Resolves when the messages are delivered. The iterable is only consumed during its delivery, so few decompressed
   * bodies exist at a time.
   */
  add(messages: Iterable<ReceivedMessage>): Promise<void> {
    if (this.#nextDelivery === undefined) {
      const sources: Iterable<ReceivedMessage>[] = [];
      // After a failure, nothing more is delivered.
      const done = this.#lastDelivery.then(() => this.#deliverAll(sources));
      this.#nextDelivery = { sources, done };
      this.#lastDelivery = done;
    }
    this.#nextDelivery.sources.push(messages);
    return this.#nextDelivery.done;
  }

  async #deliverAll(sources: readonly Iterable<ReceivedMessage>[]): Promise<void> {
    this.#nextDelivery = undefined;
    const batch: ReceivedMessage[] = [];
    let bytes = 0;
    for (const source of sources) {
      for (const message of source) {
        bytes += message.payload.length;
        if (batch.push(message) < deliverCountMax && bytes < deliverBytesMax) continue;
        await this.#deliver(batch.splice(0));
        bytes = 0;
      }
    }
    if (batch.length > 0) await this.#deliver(batch);
  }
}
