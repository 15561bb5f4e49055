import { ClusterError } from '../../../base/errors.ts';
import type { Chunk } from '../machine/chunk.ts';
import type { Log, LogReader } from '../../../io/storage/log.ts';
import type { LogGenerations } from '../generations/log-generations.ts';
import type { StartPoint } from './start-point.ts';
import type { ChunkSource, ReadRequest } from '../stream-host.ts';
import type { StreamCounts } from '../stream-counts.ts';
import type { NewestPerTopic } from './newest-per-topic.ts';
import { TopicFilter } from '../topic-filter.ts';

/** Maximum bytes of one chunk, unless a single record is larger. */
export const chunkBytes: number = 256 * 1024;

/** Resolves a start point to a sequence. */
export function findStart(log: Log, from: StartPoint): number | Promise<number> {
  if (from.kind === 'start') return log.first;
  if (from.kind === 'new') return log.next;
  return from.kind === 'sequence' ? from.sequence : log.findTime(from.timeMs);
}

/** The filter of a reader; `undefined` when it gets every record. */
export function createFilter(
  patterns: readonly string[] | undefined,
  newest: NewestPerTopic | undefined,
): TopicFilter | undefined {
  if (patterns === undefined && newest === undefined) return undefined;
  return new TopicFilter(patterns ?? ['/**'], newest);
}

export interface SourceParts {
  /** Set for streams that retain only the newest records of each topic. */
  readonly newestPerTopic?: NewestPerTopic | undefined;
  readonly counts?: StreamCounts;
  /**
   * Set for a reader that copies the records into another stream, and so must get only records that are synced to disk.
   * A power failure can lose an unsynced record, whose sequence is then reused. A reader that had already copied the
   * lost record would skip the new one as a duplicate.
   */
  readonly syncsBeforeChunk?: boolean;
  /**
   * The generations of the log. Each time the log is opened, a new generation with a random id begins. A reader that
   * copies the log identifies a record by its generation and sequence, so no chunk is returned until the current
   * generation is stored. If a crash lost the generation but not its records, they would count as part of another
   * generation, and be copied twice.
   */
  readonly generations?: LogGenerations | undefined;
  /** Returns the reason why the log was closed. Without it, a source that follows the log just ends. */
  readonly endError?: () => Error | undefined;
}

/**
 * Serves one read request from a local log. It returns the records in chunks, still encoded, and skips the topics that
 * the reader did not request.
 */
export class LogSource implements ChunkSource {
  readonly #log: Log;
  readonly #request: ReadRequest;
  readonly #filter: TopicFilter | undefined;
  #reader: LogReader | undefined;
  /** The sequence before which the read ends. `Infinity` if it follows new records. */
  readonly #endSequence: number;
  readonly #syncsBeforeChunk: boolean;
  readonly #generations: LogGenerations | undefined;
  #isClosed = false;
  readonly #endError: SourceParts['endError'];
  readonly #counts: StreamCounts | undefined;

  /** Throws `invalid-topic`. */
  constructor(
    log: Log,
    request: ReadRequest,
    { newestPerTopic: newest, counts, endError, generations: lives, syncsBeforeChunk: syncs = false }: SourceParts = {},
  ) {
    this.#syncsBeforeChunk = syncs;
    this.#generations = lives;
    this.#endError = endError;
    this.#counts = counts;
    this.#log = log;
    this.#request = request;
    this.#filter = createFilter(request.patterns, newest);
    this.#endSequence = Math.min(request.untilNow ? log.next : Infinity, request.before ?? Infinity);
  }

  async next(): Promise<Chunk | undefined> {
    const reader = (this.#reader ??= this.#log.read(await findStart(this.#log, this.#request.from)));
    for (;;) {
      if (this.#isClosed || reader.position >= this.#endSequence) return undefined;
      const batches = await reader.next(chunkBytes);
      if (batches.length === 0) return this.#onLogClosed();
      const matching = this.#filter === undefined ? batches : this.#filter.select(batches);
      this.#counts?.addRead(matching);
      // Skip a chunk without a match, unless it is the last one of the log and the reader has asked to learn its
      // position even from empty chunks (`tellsProgress`).
      const shouldReturn =
        matching.length > 0 || (this.#request.tellsProgress === true && reader.position >= this.#log.end);
      if (!shouldReturn) continue;
      if (this.#syncsBeforeChunk) await this.#log.stored('synced');
      if (this.#generations?.isPending === true) await this.#generations.stored();
      return { batches: matching, next: reader.position };
    }
  }

  #onLogClosed(): Chunk | undefined {
    if (this.#isClosed) return undefined;
    const error = this.#endError?.();
    if (error !== undefined) throw error;
    if (!this.#request.untilNow) return undefined;
    throw new ClusterError('unavailable', `stream ${this.#request.stream} was closed before its end was read`);
  }

  close(): void {
    this.#isClosed = true;
    this.#reader?.close();
  }
}
