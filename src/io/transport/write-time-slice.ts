import type { Clock, MonotonicMs } from '../../base/clock.js';
import { perClock } from '../../base/time/per-clock.js';
import { endTurnWith } from '../../base/time/slices.js';

/** Writes some bytes to one client. Returns true if it must be called again. */
export type ClientWrite = () => boolean | void;

const writingMsMax = 15;
/** How long the packets of one read may make messages for others. */
const makingMsMax = 25;
const messagesPerLook = 256;
/** A report makes no message, but its decoder and its rules take time. */
const packetsPerLook = 8;
/** After this many bytes of messages, senders wait until those are written. */
const madeBytesMax = 16 * 1024 * 1024;
/** Programs and other nodes do not wait, and no limit for slow clients counts what waits here. Beyond this it is written in one step. */
const waitingBytesMax = 64 * 1024 * 1024;
/** A shorter chunk counts for each of its clients. */
const sharedBytesMin = 1024;

/** One message can go to MQTT clients, browsers and edges, so they have one time slice. */
export const findWriteTimeSlice: (clock: Clock) => WriteTimeSlice = perClock((clock) => new WriteTimeSlice(clock));

/**
 * Limits the time that writing to clients takes in one turn of the event loop. One message for thousands of them takes as many system calls.
 * Time and bytes add up over turns until a limit is reached, so light traffic plans no end of a turn.
 */
export class WriteTimeSlice {
  readonly #clock: Clock;
  readonly #waiting = new Set<ClientWrite>();
  readonly #senders = new Set<() => void>();
  #isBehind = false;
  #spentMs = 0;
  #isPlanned = false;
  #madeBytes = 0;
  /** The part of `#madeBytes` that takes no memory, because an earlier client has got the same chunk. */
  #repeatedBytes = 0;
  #chunks = new WeakSet<Uint8Array>();
  #messagesToLook = messagesPerLook;
  #packetsToLook = packetsPerLook;
  #backlogMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Senders must wait. */
  get isBehind(): boolean {
    return this.#isBehind;
  }

  /** Calls `write` now if the turn has time for it, and otherwise after the writes that wait. */
  write(write: ClientWrite): void {
    let hasMore = true;
    while (hasMore && !this.#isPlanned) hasMore = this.#run(write);
    if (hasMore) this.#waiting.add(write);
  }

  /** Calls `write` after the writes that wait, and never inside this call. */
  writeLater(write: ClientWrite): void {
    this.#waiting.add(write);
    this.#plan();
  }

  /** Counts a message for a client. */
  count(bytes: number): void {
    this.#messagesToLook -= 1;
    this.#madeBytes += bytes;
    if (this.#madeBytes > madeBytesMax) this.#holdSenders();
  }

  /** The same for bytes that other clients may get too. */
  countChunk(chunk: Uint8Array): void {
    this.count(chunk.length);
    if (chunk.length < sharedBytesMin) return;
    if (this.#chunks.has(chunk)) this.#repeatedBytes += chunk.length;
    else this.#chunks.add(chunk);
  }

  /** Says whether a sender must wait after a packet. It has been reading since `begunAt`. */
  mustWait(begunAt: MonotonicMs): boolean {
    this.#packetsToLook -= 1;
    if (this.#messagesToLook <= 0 || this.#packetsToLook === 0) {
      this.#packetsToLook = packetsPerLook;
      this.#messagesToLook = messagesPerLook;
      if (this.#clock.now() - begunAt >= makingMsMax) {
        // This turn is long enough without the writing.
        this.#planNextTurn();
        this.#holdSenders();
      }
    }
    return this.#isBehind;
  }

  /** Counts the time for packets that had waited. One stored batch lets all of its senders go on in the same turn, and no read limits that. */
  countBacklog(durationMs: number): void {
    this.#backlogMs += durationMs;
    if (this.#backlogMs < makingMsMax) return;
    this.#backlogMs = 0;
    this.#holdSenders();
  }

  /** Handles a message that had waited outside its connection, now or when senders may go on. Settles like `work`, which MUST NOT throw. */
  runBacklog<Result>(work: () => Result | Promise<Result>): Result | Promise<Result> {
    if (this.#isBehind) return new Promise((resolve) => this.readLater(() => resolve(this.runBacklog(work))));
    const begunAt = this.#clock.now();
    const result = work();
    this.countBacklog(this.#clock.now() - begunAt);
    return result;
  }

  /** Calls `read` when senders may go on, in the order of these calls. Only while `isBehind`. */
  readLater(read: () => void): void {
    this.#senders.add(read);
  }

  #holdSenders(): void {
    if (this.#isBehind) return;
    this.#isBehind = true;
    const release = (): void => {
      this.#isBehind = false;
      this.#madeBytes = 0;
      this.#repeatedBytes = 0;
      this.#chunks = new WeakSet();
      // The first one goes on at once, so that new senders cannot always be faster.
      if (this.#serveSender()) this.#waiting.add(this.#serveSender);
    };
    // By then the writes of this turn are done, or have their places.
    endTurnWith(this.#clock, () => {
      this.#waiting.add(release);
      if (!this.#isPlanned) this.#runWaiting();
    });
  }

  readonly #serveSender = (): boolean => {
    const [read] = this.#senders;
    if (read === undefined || this.#isBehind) return false;
    this.#senders.delete(read);
    read();
    return true;
  };

  #run(write: ClientWrite): boolean {
    const begunAt = this.#clock.now();
    const hasMore = write() === true;
    this.#spentMs += this.#clock.now() - begunAt;
    if (this.#spentMs >= writingMsMax) this.#planNextTurn();
    return hasMore;
  }

  #plan(): void {
    if (!this.#isPlanned) endTurnWith(this.#clock, this.#runWaiting);
    this.#isPlanned = true;
  }

  /** Before the end of a turn, `#plan` would give the same turn a second time slice. */
  #planNextTurn(): void {
    if (!this.#isPlanned) this.#clock.afterTurn(() => endTurnWith(this.#clock, this.#runWaiting));
    this.#isPlanned = true;
  }

  readonly #runWaiting = (): void => {
    this.#spentMs = 0;
    // New writes go behind those that wait.
    this.#isPlanned = true;
    try {
      this.#runFirst();
    } finally {
      this.#isPlanned = false;
      if (this.#waiting.size > 0 || this.#spentMs >= writingMsMax) this.#plan();
    }
  };

  #runFirst(): void {
    for (const write of this.#waiting) {
      do {
        if (this.#spentMs >= writingMsMax && this.#madeBytes - this.#repeatedBytes <= waitingBytesMax) return;
      } while (this.#run(write));
      this.#waiting.delete(write);
    }
  }
}
