import { payloadBytesMax } from '../limits.ts';
import type { Sliced, SliceQueue } from './slices.ts';

interface PendingTask {
  readonly work: Sliced<void>;
  readonly bytes: number;
}

/**
 * Processes the messages of one sender in order, such as the events that arrive from one node. A *task* is a generator
 * that processes one message, and a *slice* is its work up to the next `yield`.
 *
 * A short message takes one slice, and is processed synchronously. A long one is spread over several turns of the event
 * loop, and later messages wait behind it so that they cannot overtake it. Its further slices are run by a `SliceQueue`
 * that all senders of the node share.
 */
export class OrderedTaskQueue {
  readonly #sharedQueue: SliceQueue;
  readonly #pending = new Set<PendingTask>();
  #bytes = 0;
  #isRunning = false;
  /** Removes this sender from the shared `SliceQueue`. Undefined while it is not queued there. */
  #leaveSharedQueue: (() => void) | undefined;

  /**
   * `queue` is the shared queue. It finishes one task before it resumes the next, so only one sender at a time has a
   * large, partly decoded value in memory.
   */
  constructor(queue: SliceQueue) {
    this.#sharedQueue = queue;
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
    if (wasEmpty && this.#runSlice()) this.#joinSharedQueue();
    else if (this.#bytes > payloadBytesMax) this.#drainToByteLimit();
  }

  /** Finishes all pending tasks synchronously. Does nothing when called from inside one of them. */
  finish(): void {
    if (this.#isRunning) return;
    this.#leaveSharedQueue?.();
    this.#leaveSharedQueue = undefined;
    while (this.#runSlice()) {
      // Each call does one slice.
    }
  }

  #drainToByteLimit(): void {
    if (this.#isRunning) return;
    // If no task is left, `finish` has nothing to run, and is called only to leave the shared queue.
    while (this.#bytes > payloadBytesMax) if (!this.#runSlice()) this.finish();
  }

  #joinSharedQueue(): void {
    this.#leaveSharedQueue = this.#sharedQueue.add(this.#runOldest());
  }

  /**
   * Runs the oldest task, and then moves this sender to the back of the shared queue, so that a sender that never stops
   * cannot starve the others.
   */
  *#runOldest(): Sliced<void> {
    const [oldest] = this.#pending;
    while (this.#runSlice()) {
      if (oldest === undefined || !this.#pending.has(oldest)) {
        this.#joinSharedQueue();
        return;
      }
      yield;
    }
    this.#leaveSharedQueue = undefined;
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
