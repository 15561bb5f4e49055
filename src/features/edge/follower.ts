import { after, type CancelTimer, type Clock } from '../../core/clock.js';
import { ClusterError } from '../../core/errors.js';
import type { Logger } from '../../core/logger.js';
import type { Random } from '../../core/random.js';
import { type Backoff, retryDelayMs } from '../../core/time/backoff.js';

/** A part of a stream. What is in it concerns only its source and its target. */
interface Part {
  /** Where the next part begins. */
  readonly next: number;
}

/** A stream that another one collects. */
export interface FollowedSource<P extends Part> {
  /** The source as a person reads it in a log line. */
  readonly text: string;
  /** The id of its log, and the sequence that its next record gets. Rejects while its home is away. */
  find(): Promise<{ readonly log: string; readonly next: number }>;
  /** Reads this log from a sequence on: first the past, then what comes. */
  read(log: string, from: number): PartReader<P>;
  /** Everything before this sequence is stored here: the source need not keep it for this target. */
  stored(before: number): Promise<void>;
}

/** Reads parts at the pace of the caller. */
export interface PartReader<P extends Part> {
  /** Resolves with `undefined` when the stream is closed or was removed. */
  next(): Promise<P | undefined>;
  close(): void;
}

/** The stream that collects. */
export interface FollowingTarget<P extends Part> {
  readonly stream: string;
  /** The next sequence of a log that is missing here. */
  position(log: string): Promise<number>;
  /** Stores a part, each record once. Resolves with the new position when it is as safe as the stream's own records. */
  store(log: string, from: number, part: P): Promise<number>;
}

/** What a follower needs. */
export interface FollowerParts<P extends Part> {
  readonly source: FollowedSource<P>;
  readonly target: FollowingTarget<P>;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
}

const backoff: Backoff = { backoffMs: 250, backoffMaxMs: 10_000 };

/** Copies a stream into another one of this node, each record once and in order, for as long as both exist. */
export class Follower<P extends Part> {
  readonly #parts: FollowerParts<P>;
  #reader: PartReader<P> | undefined;
  #pauses = 0;
  #isRunning = false;
  #isStopped = false;
  #hasWarned = false;
  /** The position that the source has not heard of yet. */
  #unsaid: number | undefined;
  #isSaying = false;
  #cancelTimer: CancelTimer = () => undefined;

  constructor(parts: FollowerParts<P>) {
    this.#parts = parts;
  }

  /** Begins, or tries again at once when the source may be back. */
  wake(): void {
    if (this.#isRunning || this.#isStopped) return;
    this.#cancelTimer();
    this.#isRunning = true;
    void this.#run();
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelTimer();
    this.#reader?.close();
  }

  async #run(): Promise<void> {
    const { source, target, clock, random, logger } = this.#parts;
    try {
      await this.#copy();
    } catch (error) {
      if (!this.#isStopped && !this.#hasWarned) {
        const text = 'a stream cannot collect its source now and tries again';
        logger.warn(text, { stream: target.stream, source: source.text, error });
      }
      this.#hasWarned = true;
    }
    this.#reader?.close();
    this.#reader = undefined;
    this.#isRunning = false;
    if (this.#isStopped) return;
    const pauseMs = retryDelayMs(backoff, this.#pauses, random);
    this.#pauses += 1;
    this.#cancelTimer = clock.setTimer(after(clock.now(), pauseMs), () => this.wake());
  }

  async #copy(): Promise<void> {
    const { source, target, logger } = this.#parts;
    const { log, next } = await source.find();
    let from = await target.position(log);
    if (from > next) {
      const text = `${source.text} ends at ${next}, and ${target.stream} has it up to ${from}: it lost records`;
      throw new ClusterError('conflict', text);
    }
    if (from < next || this.#hasWarned) {
      logger.info('a stream collects its source', {
        stream: target.stream,
        source: source.text,
        behind: next - from,
      });
    }
    this.#hasWarned = false;
    this.#say(from);
    const reader = source.read(log, from);
    this.#reader = reader;
    for (let part = await reader.next(); part !== undefined && !this.#isStopped; part = await reader.next()) {
      from = await target.store(log, from, part);
      this.#pauses = 0;
      this.#say(from);
    }
  }

  /** Tells the source how far this stream is: one message at a time, with the newest position. */
  #say(position: number): void {
    this.#unsaid = position;
    if (!this.#isSaying) void this.#sayAll();
  }

  async #sayAll(): Promise<void> {
    this.#isSaying = true;
    while (this.#unsaid !== undefined && !this.#isStopped) {
      const position = this.#unsaid;
      this.#unsaid = undefined;
      try {
        await this.#parts.source.stored(position);
      } catch {
        // The next position says it again; until then the source only keeps more.
        break;
      }
    }
    this.#isSaying = false;
  }
}
