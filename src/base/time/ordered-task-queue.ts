import { payloadBytesMax } from '../limits.js';
import type { Sliced, SliceQueue } from './slices.js';

interface PendingTask {
  readonly work: Sliced<void>;
  readonly bytes: number;
}

/**
 * Keeps the messages of one sender in order, although a long message is processed in several steps so that it does not
 * block the event loop. An example is the events that arrive from one node. A task is a generator that processes one
 * message, and a slice is its work up to the next `yield`. Once a task needs more than one slice, later tasks queue
 * behind it until the queue is empty.
 */
export class OrderedTaskQueue {
  readonly #queue: SliceQueue;
  readonly #pending = new Set<PendingTask>();
  #bytes = 0;
  #isRunning = false;
  /** Removes this sender from the shared `SliceQueue`. Undefined while it is not queued there. */
  #dequeue: (() => void) | undefined;

  /**
   * `queue` runs the slices between other events. The senders of a node share it, so that only one of them at a time
   * has a mostly decoded value in memory.
   */
  constructor(queue: SliceQueue) {
    this.#queue = queue;
  }

  get isEmpty(): boolean {
    return this.#pending.size === 0;
  }

  /**
   * Starts the task immediately if none is pending. When too many bytes are pending, the oldest tasks are finished
   * synchronously, which applies backpressure to the sender.
   */
  add(work: Sliced<void>, bytes: number): void {
    const wasEmpty = this.isEmpty;
    this.#pending.add({ work, bytes });
    this.#bytes += bytes;
    if (wasEmpty && this.#runSlice()) this.#enqueue();
    else if (this.#bytes > payloadBytesMax) this.#drainToByteLimit();
  }

  /** Finishes all pending tasks synchronously. Does nothing when called from inside one of them. */
  finish(): void {
    if (this.#isRunning) return;
    this.#dequeue?.();
    this.#dequeue = undefined;
    while (this.#runSlice()) {
      // Each call does one slice.
    }
  }

  #drainToByteLimit(): void {
    if (this.#isRunning) return;
    // If that empties the queue, `finish` only removes this sender from the shared queue.
    while (this.#bytes > payloadBytesMax) if (!this.#runSlice()) this.finish();
  }

  #enqueue(): void {
    this.#dequeue = this.#queue.add(this.#runOldest());
  }

  /**
   * Runs the oldest task, and then moves this sender to the back of the shared queue, so that a sender that never stops
   * cannot starve the others.
   */
  *#runOldest(): Sliced<void> {
    const [oldest] = this.#pending;
    while (this.#runSlice()) {
      if (oldest === undefined || !this.#pending.has(oldest)) {
        this.#enqueue();
        return;
      }
      yield;
    }
    this.#dequeue = undefined;
  }

  /** Runs tasks in order until one yields. Returns true if work remains. */
  #runSlice(): boolean {
    this.#isRunning = true;
    try {
      for (const task of this.#pending) {
        if (task.work.next().done !== true) return true;
        this.#pending.delete(task);
        this.#bytes -= task.bytes;
      }
      return false;
    } finally {
      this.#isRunning = false;
    }
  }
}
