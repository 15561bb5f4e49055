/**
 * Copies the records of one stream (the source) into another (the target). The source is in this cluster or, if this
 * cluster is an edge at a remote site, in its central hub.
 *
 * A source can lose its newest records in a crash, and then gives their sequences to new ones. A sequence alone
 * therefore does not identify a record. So a log begins a new generation each time it is opened, and the target stores
 * its position, the first sequence that it is missing, for each generation.
 */
import { after, type CancelTimer, type Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import type { Backoff } from '../../base/time/backoff.ts';
import { retryPauseMs } from '../../base/time/retry.ts';
import { type ChunkSource, type LocalStreams, type Transfer } from '../../state/streams/api/engine.ts';
import type { FoundLog } from './edge-contract.ts';
import { migrateSinglePosition } from './single-position.ts';
import { createAheadOfSourceError, findPosition, generationAt, readTransfers } from './generation-transfers.ts';
import { Stoppage, type StoppageParts } from './stoppage.ts';

/** A source stream from which another stream collects records. */
export interface FollowedSource {
  /** Name of the source in log messages. */
  readonly text: string;
  /**
   * Fetches the id of the source's log and the sequence of its next record. Rejects while its leader is unavailable.
   */
  find(): Promise<FoundLog>;
  /**
   * Reads the stored records from a sequence on, and then new ones. Fails unless `generation` is still the newest
   * generation of the log.
   */
  read(generation: string, from: number): ChunkSource;
  /** Reports that the target has stored all records before this sequence, so the source need not retain them for it. */
  reportStored(before: number): Promise<void>;
}

export interface FollowerParts extends StoppageParts {
  readonly source: FollowedSource;
  /** The local stream that collects the records. */
  readonly target: string;
  readonly local: LocalStreams;
  readonly clock: Clock;
}

const backoff: Backoff = { backoffMs: 250, backoffMaxMs: 10_000 };
const reportRetryMs = 5000;

/**
 * Copies a source stream into a stream of this node, each record once and in order, for as long as both exist.
 *
 * Each run finds the source's log, resumes from the position that the target has stored, and copies until an error
 * occurs. The follower then backs off and runs again. At most one run is active. It also reports its position to the
 * source, which retains the records that were not copied yet.
 */
export class Follower {
  readonly #parts: FollowerParts;
  /** Raises a health warning for errors that only an operator can fix. */
  readonly #stoppage: Stoppage;
  /**
   * Set when the target's position in a generation is beyond the end of the source, as after the source was restored
   * from a backup. That generation is refused from then on. Otherwise copying would resume once the source has grown
   * past the position, and silently skip the new records before it.
   */
  #aheadOfSource: { readonly generation: string; readonly error: ClusterError } | undefined;
  #reader: ChunkSource | undefined;
  /** Number of runs since the last progress, which determines the backoff. */
  #attempts = 0;
  #isRunning = false;
  #isStopped = false;
  #hasLoggedFailure = false;
  /** Latest position that has not been sent to the source yet. */
  #unreportedPosition: number | undefined;
  #isReporting = false;
  #cancelTimer: CancelTimer = () => undefined;
  #cancelReport: CancelTimer = () => undefined;

  constructor(parts: FollowerParts) {
    this.#parts = parts;
    this.#stoppage = new Stoppage(`source ${parts.source.text} of stream ${parts.target}`, parts);
  }

  get target(): string {
    return this.#parts.target;
  }

  get source(): string {
    return this.#parts.source.text;
  }

  /** Reason why copying is stopped until an operator intervenes. */
  get stopped(): string | undefined {
    return this.#stoppage.reason;
  }

  /** Starts copying, or skips the backoff when the source may be back. */
  wake(): void {
    if (this.#isRunning || this.#isStopped) return;
    this.#cancelTimer();
    this.#isRunning = true;
    void this.#run();
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelTimer();
    this.#cancelReport();
    this.#stoppage.end();
    this.#reader?.close();
  }

  async #run(): Promise<void> {
    const { source, target, clock, logger } = this.#parts;
    let failure: unknown;
    try {
      await this.#copy();
    } catch (error) {
      failure = error;
      if (!this.#isStopped && !this.#stoppage.report(error) && !this.#hasLoggedFailure) {
        const text = 'a stream cannot collect its source now and retries';
        logger.warn(text, { stream: target, source: source.text, error });
      }
      this.#hasLoggedFailure = true;
    }
    this.#reader?.close();
    this.#reader = undefined;
    this.#unreportedPosition = undefined;
    this.#cancelReport();
    this.#isRunning = false;
    if (this.#isStopped) return;
    this.#attempts += 1;
    const pauseMs = retryPauseMs(clock, { budget: 'sources', pause: backoff }, failure, this.#attempts);
    this.#cancelTimer = clock.setTimer(after(clock.now(), pauseMs), () => this.wake());
  }

  async #copy(): Promise<void> {
    const { source, target, local, logger } = this.#parts;
    const found = await source.find();
    const { next, lives: generations } = found;
    const generation = generationAt(generations, next).id;
    if (this.#aheadOfSource?.generation === generation) throw this.#aheadOfSource.error;
    await migrateSinglePosition(local, target, found);
    const from = await findPosition(generations, (id) => local.transferPosition(target, id));
    if (from > next) await this.#throwAheadOfSource(generation, from);
    if (this.#isStopped) return;
    if (from < next || this.#hasLoggedFailure) {
      logger.info('a stream collects its source', { stream: target, source: source.text, behind: next - from });
    }
    if (from === next) this.#stoppage.end();
    this.#hasLoggedFailure = false;
    const reader = source.read(generation, from);
    this.#reader = reader;
    this.#reportPosition(from);
    await this.#store(readTransfers(reader, generations, from), from);
  }

  async #store(chunks: AsyncIterable<Transfer>, from: number): Promise<void> {
    const { target, local } = this.#parts;
    for await (const chunk of chunks) {
      if (this.#isStopped) return;
      await local.transfer(target, chunk);
      // An empty chunk that only restates the start position is no progress, and must not reset the backoff.
      if (chunk.next === from) continue;
      this.#attempts = 0;
      this.#stoppage.end();
      this.#reportPosition(chunk.next);
    }
  }

  async #throwAheadOfSource(generation: string, position: number): Promise<never> {
    const { source } = this.#parts;
    // `next` was fetched before the position. Records may have been added and copied in between, for example on the
    // other side of a partition, so fetch it again before the generation is refused for good.
    const { next } = await source.find();
    if (position <= next) throw new ClusterError('conflict', `${source.text} has changed meanwhile`);
    this.#aheadOfSource = { generation, error: createAheadOfSourceError(source.text, next, position) };
    throw this.#aheadOfSource.error;
  }

  /** Reports the position to the source. One request is in flight at a time, and only the newest position is sent. */
  #reportPosition(position: number): void {
    this.#unreportedPosition = position;
    this.#cancelReport();
    if (!this.#isReporting) void this.#sendReports();
  }

  async #sendReports(): Promise<void> {
    this.#isReporting = true;
    while (this.#unreportedPosition !== undefined && !this.#isStopped) {
      const position = this.#unreportedPosition;
      this.#unreportedPosition = undefined;
      try {
        await this.#parts.source.reportStored(position);
      } catch (error) {
        this.#retryReport(position, error);
        break;
      }
    }
    this.#isReporting = false;
  }

  /** Retries a failed position report. It is not urgent, because the source only retains more records meanwhile. */
  #retryReport(position: number, error: unknown): void {
    const { source, target, clock, logger } = this.#parts;
    logger.debug('a source has not heard how far it is collected', { stream: target, source: source.text, error });
    // If the run has ended, do not retry. The source may come back with different records, so this position could be
    // wrong by then. The next run reports its own start position.
    if (this.#isStopped || this.#reader === undefined) return;
    const newest = this.#unreportedPosition ?? position;
    const pauseMs = retryPauseMs(clock, { budget: 'sources', pause: reportRetryMs }, error);
    this.#cancelReport = clock.setTimer(after(clock.now(), pauseMs), () => this.#reportPosition(newest));
  }
}
