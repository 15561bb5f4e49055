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
  #waitingSize = 0;
  #unconfirmedCount = 0;
  #unconfirmedSize = 0;
  /** Set from when an event has to wait until all events have their result. */
  #backlog: { readonly ended: Promise<void>; readonly end: () => void } | undefined;

  /** Resolves when the events that had to wait have their results. `undefined` if there are none. */
  get drained(): Promise<void> | undefined {
    return this.#backlog?.ended;
  }

  /**
   * Calls `send` as soon as there is room, synchronously if possible, and returns its result. `size` is the length of
   * the event as JSON. Rejects with `overloaded` if too much waits already.
   */
  run<T>(size: number, send: () => Promise<T>): Promise<T> {
    if (this.#waiting.size === 0 && this.#hasRoom(size)) return this.#send(size, send);
    // The event is sent when another one is confirmed, and must not take over the context of that one.
    const context = captureContext();
    return new Promise((resolve, reject) => {
      const start = (): void => resolve(context.runInAsyncScope(() => this.#send(size, send)));
      if (this.#waitingSize >= waitingSizeMax || !this.#waiting.push({ size, start })) {
        const text = `${this.#waiting.size} events wait to be sent: await some before emitting more`;
        return reject(new ClusterError('overloaded', text));
      }
      this.#waitingSize += size;
      if (this.#backlog === undefined) this.#beginBacklog();
    });
  }

  #beginBacklog(): void {
    let end: () => void;
    const ended = new Promise<void>((resolve) => (end = resolve));
    this.#backlog = {
      ended,
      end: () => {
        this.#backlog = undefined;
        end();
      },
    };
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
      if (this.#unconfirmedCount === 0) this.#backlog?.end();
    }
  }

  #startWaiting(): void {
    for (let next = this.#waiting.peek(); next !== undefined && this.#hasRoom(next.size); next = this.#waiting.peek()) {
      this.#waiting.shift();
      this.#waitingSize -= next.size;
      next.start();
    }
  }
}

/** Half of the events that a send window holds by default, which leaves room for the node's other events. */
const unconfirmedMax = 8192;

/** A quarter of the default size of a send window, because a character of JSON can take three bytes. */
const unconfirmedSizeMax = 2_097_152;

const waitingMax = 100_000;
const waitingSizeMax = 67_108_864;
