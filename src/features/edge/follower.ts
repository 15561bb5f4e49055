import { after, type CancelTimer, type Clock } from '../../core/clock.js';
import { ClusterError } from '../../core/errors.js';
import type { Logger } from '../../core/logger.js';
import type { Random } from '../../core/random.js';
import { type Backoff, retryDelayMs } from '../../core/time/backoff.js';
import type { ChunkSource, LocalStreams } from '../../state/streams/api/engine.js';
import type { FoundLog } from './edge-contract.js';

/** A stream that another one collects. */
export interface FollowedSource {
  /** The source as a person reads it in a log line. */
  readonly text: string;
  /** The id of its log, and the sequence that its next record gets. Rejects while its home is away. */
  find(): Promise<FoundLog>;
  /** Reads this log from a sequence on: first the past, then what comes. */
  read(log: string, from: number): ChunkSource;
  /** Everything before this sequence is stored here: the source need not keep it for this target. */
  stored(before: number): Promise<void>;
}

/** What a follower needs. */
export interface FollowerParts {
  readonly source: FollowedSource;
  /** The stream of this node that collects. */
  readonly target: string;
  readonly local: LocalStreams;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
}

const backoff: Backoff = { backoffMs: 250, backoffMaxMs: 10_000 };

/** Copies a stream into another one of this node, each record once and in order, for as long as both exist. */
export class Follower {
  readonly #parts: FollowerParts;
  #reader: ChunkSource | undefined;
  #pauses = 0;
  #isRunning = false;
  #isStopped = false;
  #hasWarned = false;
  /** The position that the source has not heard of yet. */
  #unsaid: number | undefined;
  #isSaying = false;
  #cancelTimer: CancelTimer = () => undefined;

  constructor(parts: FollowerParts) {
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
        logger.warn(text, { stream: target, source: source.text, error });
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
    const { source, target, local, logger } = this.#parts;
    const { log, next } = await source.find();
    let from = await local.transferPosition(target, log);
    if (from > next) {
      const text = `${source.text} ends at ${next}, and ${target} has it up to ${from}: it lost records`;
      throw new ClusterError('conflict', text);
    }
    if (from < next || this.#hasWarned) {
      logger.info('a stream collects its source', { stream: target, source: source.text, behind: next - from });
    }
    this.#hasWarned = false;
    this.#say(from);
    const reader = source.read(log, from);
    this.#reader = reader;
    for (let part = await reader.next(); part !== undefined && !this.#isStopped; part = await reader.next()) {
      from = await local.transfer(target, { log, from, ...part });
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
