import { payloadBytesMax } from '../limits.js';
import type { Sliced, SliceQueue } from './slices.js';

interface Held {
  readonly work: Sliced<void>;
  readonly bytes: number;
}

/** The work for what one sender has sent, such as the frames of a lane. It stays in order, from a long one until none waits. */
export class HeldWorks {
  readonly #queue: SliceQueue;
  readonly #held = new Set<Held>();
  #bytes = 0;
  #isRunning = false;
  /** Takes the sender out of the queue. */
  #leave: (() => void) | undefined;

  /** The senders of a node share the queue, so that only one of them has most of a value in memory. */
  constructor(queue: SliceQueue) {
    this.#queue = queue;
  }

  get isEmpty(): boolean {
    return this.#held.size === 0;
  }

  /** Begins the work now if none waits. When too many bytes wait, the oldest work is done at once, which makes the sender wait. */
  add(work: Sliced<void>, bytes: number): void {
    const wasEmpty = this.isEmpty;
    this.#held.add({ work, bytes });
    this.#bytes += bytes;
    if (wasEmpty && this.#runSlice()) this.#enqueue();
    else if (this.#bytes > payloadBytesMax) this.#makeSpace();
  }

  /** Does all that waits now. It does nothing when a held work has led to this call. */
  finish(): void {
    if (this.#isRunning) return;
    this.#leave?.();
    this.#leave = undefined;
    while (this.#runSlice()) {
      // Each call does one slice.
    }
  }

  #makeSpace(): void {
    if (this.#isRunning) return;
    while (this.#bytes > payloadBytesMax) if (!this.#runSlice()) this.finish();
  }

  #enqueue(): void {
    this.#leave = this.#queue.add(this.#runOldest());
  }

  /** After its oldest work a sender goes to the end of the queue, because it may never stop sending. */
  *#runOldest(): Sliced<void> {
    const [oldest] = this.#held;
    while (this.#runSlice()) {
      if (oldest === undefined || !this.#held.has(oldest)) {
        this.#enqueue();
        return;
      }
      yield;
    }
    this.#leave = undefined;
  }

  /** Returns true if work is left. */
  #runSlice(): boolean {
    this.#isRunning = true;
    try {
      for (const held of this.#held) {
        if (held.work.next().done !== true) return true;
        this.#held.delete(held);
        this.#bytes -= held.bytes;
      }
      return false;
    } finally {
      this.#isRunning = false;
    }
  }
}
