import type { Clock, MonotonicMs } from '../../base/clock.ts';
import { perClock } from '../../base/time/per-clock.ts';
import { endTurnWith } from '../../base/time/slices.ts';

/** Writes some bytes to one client. Returns true if it must be called again. */
export type ClientWrite = () => boolean | void;

/** Time budget for writing to clients in one event loop turn. */
const writingMsMax = 15;
/** Time budget for turning the packets of one read into messages for other clients. */
const producingMsMax = 25;
/** `mustWait` reads the clock after this many outgoing messages. */
const messagesPerClockCheck = 256;
/**
 * `mustWait` also reads the clock after this many incoming packets. Counting messages is not enough: a device report
 * may produce none, but its decoder and rules still take time.
 */
const packetsPerClockCheck = 8;
/** After producing this many bytes of messages, senders are paused until those messages are written. */
const producedBytesMax = 16 * 1024 * 1024;
/**
 * Above this many produced bytes, the write queue is flushed regardless of the time budget. This bounds its memory:
 * messages from the application and from other nodes cannot be paused, and the limits for slow clients do not count
 * this queue.
 */
const queuedBytesMax = 64 * 1024 * 1024;
/** Minimum size for tracking a chunk as shared. A smaller chunk counts once for each of its clients. */
const sharedBytesMin = 1024;

/**
 * Returns the node's single `WriteTimeSlice`. One message can go to MQTT clients, browsers and remote edge nodes, so
 * they all share one time budget.
 */
export const findWriteTimeSlice: (clock: Clock) => WriteTimeSlice = perClock((clock) => new WriteTimeSlice(clock));

/**
 * Limits the time spent writing to clients in one event loop turn, because one message for thousands of clients takes
 * as many system calls. Writes run immediately until `writingMsMax` is used up. Further writes are queued, and run in
 * order in later turns.
 *
 * It also applies backpressure to *senders*, the connections whose packets produce those messages, such as an MQTT
 * client that publishes. If they use too much time or produce too many bytes, they are paused until the writes queued
 * so far have run, and are then resumed in order.
 *
 * Time and bytes accumulate across turns until a limit is reached, so light traffic schedules no end-of-turn callback.
 */
export class WriteTimeSlice {
  readonly #clock: Clock;
  /** Queued writes in FIFO order. The steps that resume senders are queued here too. */
  readonly #writeQueue = new Set<ClientWrite>();
  /** Callbacks that resume the paused senders, in FIFO order. */
  readonly #pausedSenders = new Set<() => void>();
  #areSendersPaused = false;
  /** Time spent writing since `#runQueue` last started. */
  #spentMs = 0;
  /** True while `#runQueue` is scheduled or running. New writes are then queued. */
  #isScheduled = false;
  /** Bytes of the messages produced since senders were last resumed. */
  #producedBytes = 0;
  /**
   * The part of `#producedBytes` that takes no extra memory, because the same chunk was already counted for another
   * client.
   */
  #repeatedBytes = 0;
  #countedChunks = new WeakSet<Uint8Array>();
  #messagesUntilCheck = messagesPerClockCheck;
  #packetsUntilCheck = packetsPerClockCheck;
  /** Time accumulated by `countBacklog`. Reset when it reaches `producingMsMax`. */
  #backlogMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** True while senders must pause. */
  get isBehind(): boolean {
    return this.#areSendersPaused;
  }

  /** Calls `write` now if this turn has budget left, and otherwise queues it. */
  write(write: ClientWrite): void {
    let hasMore = true;
    while (hasMore && !this.#isScheduled) hasMore = this.#run(write);
    if (hasMore) this.#writeQueue.add(write);
  }

  /** Queues `write`. It is never called synchronously. */
  writeLater(write: ClientWrite): void {
    this.#writeQueue.add(write);
    this.#schedule();
  }

  /** Counts a message that was produced for a client, and pauses the senders if there are too many bytes. */
  countMessage(bytes: number): void {
    this.#messagesUntilCheck -= 1;
    this.#producedBytes += bytes;
    if (this.#producedBytes > producedBytesMax) this.#pauseSenders();
  }

  /** Like `countMessage`, for a chunk that other clients may receive too. */
  countChunk(chunk: Uint8Array): void {
    this.countMessage(chunk.length);
    if (chunk.length < sharedBytesMin) return;
    if (this.#countedChunks.has(chunk)) this.#repeatedBytes += chunk.length;
    else this.#countedChunks.add(chunk);
  }

  /** Called by a sender after each packet. Returns true if it must pause. `begunAt` is when its current read began. */
  mustWait(begunAt: MonotonicMs): boolean {
    this.#packetsUntilCheck -= 1;
    if (this.#messagesUntilCheck <= 0 || this.#packetsUntilCheck === 0) {
      this.#packetsUntilCheck = packetsPerClockCheck;
      this.#messagesUntilCheck = messagesPerClockCheck;
      if (this.#clock.now() - begunAt >= producingMsMax) {
        // This turn is already long enough, so defer the writes to the next one.
        this.#scheduleNextTurn();
        this.#pauseSenders();
      }
    }
    return this.#areSendersPaused;
  }

  /**
   * Counts time spent on a backlog: packets that were read earlier and had to wait, for example for a disk write. When
   * that write completes, all their senders continue in the same turn. `mustWait` measures each sender separately and
   * would let them all pass, so their times are added up here. Senders are paused once the sum reaches
   * `producingMsMax`.
   */
  countBacklog(durationMs: number): void {
    this.#backlogMs += durationMs;
    if (this.#backlogMs < producingMsMax) return;
    this.#backlogMs = 0;
    this.#pauseSenders();
  }

  /**
   * Runs `work`, which handles a message of a backlog, and counts its time. While senders are paused, it waits until
   * they are resumed. Settles like `work`, which MUST NOT throw.
   */
  runBacklog<Result>(work: () => Result | Promise<Result>): Result | Promise<Result> {
    if (this.#areSendersPaused) return new Promise((resolve) => this.whenResumed(() => resolve(this.runBacklog(work))));
    const begunAt = this.#clock.now();
    const result = work();
    this.countBacklog(this.#clock.now() - begunAt);
    return result;
  }

  /**
   * Queues a callback that resumes a paused sender. They run in FIFO order. Call this only while `isBehind` is true.
   */
  whenResumed(resume: () => void): void {
    this.#pausedSenders.add(resume);
  }

  #pauseSenders(): void {
    if (this.#areSendersPaused) return;
    this.#areSendersPaused = true;
    const resumeSenders = (): void => {
      this.#areSendersPaused = false;
      this.#producedBytes = 0;
      this.#repeatedBytes = 0;
      this.#countedChunks = new WeakSet();
      // Resume the first sender synchronously, so that new senders cannot starve the paused ones.
      if (this.#resumeSender()) this.#writeQueue.add(this.#resumeSender);
    };
    // By the end of the turn, its writes have either run or been queued ahead of `resumeSenders`.
    endTurnWith(this.#clock, () => {
      this.#writeQueue.add(resumeSenders);
      if (!this.#isScheduled) this.#runQueue();
    });
  }

  /**
   * Resumes the first paused sender. It is queued like a write, and returns true to be called again for the next one.
   */
  readonly #resumeSender = (): boolean => {
    const [resume] = this.#pausedSenders;
    if (resume === undefined || this.#areSendersPaused) return false;
    this.#pausedSenders.delete(resume);
    resume();
    return true;
  };

  #run(write: ClientWrite): boolean {
    const begunAt = this.#clock.now();
    const hasMore = write() === true;
    this.#spentMs += this.#clock.now() - begunAt;
    if (this.#spentMs >= writingMsMax) this.#scheduleNextTurn();
    return hasMore;
  }

  #schedule(): void {
    if (!this.#isScheduled) endTurnWith(this.#clock, this.#runQueue);
    this.#isScheduled = true;
  }

  /**
   * Schedules `#runQueue` for the end of the next turn, because this turn has used up its time. `#schedule` would run
   * it at the end of this turn, with a fresh time budget.
   */
  #scheduleNextTurn(): void {
    if (!this.#isScheduled) this.#clock.afterTurn(() => endTurnWith(this.#clock, this.#runQueue));
    this.#isScheduled = true;
  }

  readonly #runQueue = (): void => {
    this.#spentMs = 0;
    // Make new writes queue behind the existing ones.
    this.#isScheduled = true;
    try {
      this.#runQueuedWrites();
    } finally {
      this.#isScheduled = false;
      if (this.#writeQueue.size > 0 || this.#spentMs >= writingMsMax) this.#schedule();
    }
  };

  #runQueuedWrites(): void {
    for (const write of this.#writeQueue) {
      do {
        // Stop when the time is used up, unless the queue holds too much memory.
        if (this.#spentMs >= writingMsMax && this.#producedBytes - this.#repeatedBytes <= queuedBytesMax) return;
      } while (this.#run(write));
      this.#writeQueue.delete(write);
    }
  }
}
