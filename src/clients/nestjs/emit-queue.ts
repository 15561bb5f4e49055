import { BoundedQueue } from '../../base/collections/bounded-queue.js';
import { ClusterError } from '../../base/errors.js';
import { captureContext } from '../../io/nodejs/async-context.js';

/**
 * Limits the unconfirmed events of one `ScalebusClient`, and lets further ones wait in order. The bus drops what does
 * not fit into its send window, whereas programs written for the TCP transport of NestJS emit any number of events in a
 * loop. A waiting event needs no deadline of its own, because each event before it has one.
 */
export class EmitQueue {
  readonly #waiting = new BoundedQueue<{ readonly size: number; readonly start: () => void }>(waitingMax);
  #unconfirmedCount = 0;
  #unconfirmedSize = 0;

  /**
   * Calls `send` as soon as there is room, synchronously if possible, and returns its result. `size` is the length of
   * the event as JSON. Rejects with `overloaded` if too many events wait.
   */
  run<T>(size: number, send: () => Promise<T>): Promise<T> {
    if (this.#waiting.size === 0 && this.#hasRoom(size)) return this.#send(size, send);
    // The event is sent when another one is confirmed, and must not take over the context of that one.
    const context = captureContext();
    return new Promise((resolve, reject) => {
      const start = (): void => resolve(context.runInAsyncScope(() => this.#send(size, send)));
      if (this.#waiting.push({ size, start })) return;
      reject(new ClusterError('overloaded', `${waitingMax} events wait to be sent: await some before emitting more`));
    });
  }

  #hasRoom(size: number): boolean {
    if (this.#unconfirmedCount === 0) return true;
    return this.#unconfirmedCount < unconfirmedMax && this.#unconfirmedSize + size <= unconfirmedSizeMax;
  }

  async #send<T>(size: number, send: () => Promise<T>): Promise<T> {
    this.#unconfirmedCount += 1;
    this.#unconfirmedSize += size;
    try {
      return await send();
    } finally {
      this.#unconfirmedCount -= 1;
      this.#unconfirmedSize -= size;
      this.#startWaiting();
    }
  }

  #startWaiting(): void {
    for (let next = this.#waiting.peek(); next !== undefined && this.#hasRoom(next.size); next = this.#waiting.peek()) {
      this.#waiting.shift();
      next.start();
    }
  }
}

/** Half of the events that a send window holds by default, which leaves room for the node's other events. */
const unconfirmedMax = 8192;

/** A quarter of the default size of a send window, because a character of JSON can take three bytes. */
const unconfirmedSizeMax = 2_097_152;

const waitingMax = 100_000;
