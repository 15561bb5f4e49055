import { Listeners } from '../../base/listeners.ts';
import { createSerializer } from '../../base/time/serializer.ts';
import type { Segment } from './segment-files.ts';
import type { LogContext } from './storage-context.ts';

/** The operations of the log that `MissingFiles` needs. */
export interface MissingFilesLog {
  /**
   * Whether a segment must exist. False for one that the log has not finished creating or has abandoned, which holds no
   * stored record.
   */
  mustExist(segment: Segment): boolean;
  /** Stops all further writes to a segment. */
  abandon(segment: Segment): void;
}

/**
 * Number of older segments whose headers one check reads, besides the last segment. The limit keeps the cost
 * independent of the log's size.
 */
const headersPerCheck = 4;

/**
 * Detects that segments, the files of one log, were deleted or replaced by another program while the log is open.
 * Writes to such a file succeed, so the log would otherwise keep acknowledging records that are gone after a restart.
 * The log stops writing to a missing segment, and readers get its records as a gap.
 */
export class MissingFiles {
  /** Listeners that are notified whenever missing files are detected. */
  readonly listeners: Listeners<undefined> = new Listeners();
  readonly #context: LogContext;
  readonly #log: MissingFilesLog;
  readonly #serialize = createSerializer();
  #from: number | undefined;
  /** Round-robin index of the next older segment whose header is read. */
  #headerCursor = 0;

  constructor(context: LogContext, log: MissingFilesLog) {
    this.#context = context;
    this.#log = log;
  }

  /** The first sequence of the oldest file that was missing. */
  get from(): number | undefined {
    return this.#from;
  }

  /** Checks the files, and marks missing segments as corrupt. Never rejects; after an error, the next check retries. */
  check(): Promise<void> {
    const { name, shared } = this.#context;
    return this.#serialize(() => this.#check()).catch((cause: unknown) => {
      shared.logger.error('the files of a log could not be checked: check the disk', { log: name, cause });
    });
  }

  /** Resolves when all pending checks have finished. */
  whenIdle(): Promise<void> {
    return this.#serialize(() => Promise.resolve());
  }

  async #check(): Promise<void> {
    const { name, segments, shared } = this.#context;
    const expected = segments.all.filter((segment) => this.#log.mustExist(segment));
    // A directory listing can miss a file that is being renamed, so confirm with a second one.
    const absentOrReplaced = new Set(await segments.findAbsent(await segments.findAbsent(expected)));
    for (const segment of this.#chooseSegmentsToVerify(expected)) {
      if (!absentOrReplaced.has(segment) && (await this.#wasReplaced(segment))) absentOrReplaced.add(segment);
    }
    const missing = expected.filter((segment) => absentOrReplaced.has(segment) && segments.has(segment));
    const [oldest] = missing;
    if (oldest === undefined) return;
    this.#from = Math.min(this.#from ?? Infinity, oldest.first);
    for (const segment of missing) {
      segments.noteMissing(segment);
      this.#log.abandon(segment);
    }
    shared.metrics.diskErrors.add();
    const fields = { log: name, files: missing.length, from: oldest.first };
    shared.logger.error('files of a log were deleted or replaced: find out what does that', fields);
    try {
      // Placeholder files record the loss on disk, so that the records still count as corrupt after a restart.
      await segments.createPlaceholders(missing);
    } finally {
      this.listeners.tell(undefined);
    }
  }

  /**
   * Whether a file was replaced. A read error is only logged, so that it does not hide the other findings of this
   * check.
   */
  #wasReplaced(segment: Segment): Promise<boolean> {
    const { name, segments, shared } = this.#context;
    return segments.isSwapped(segment).catch((cause: unknown) => {
      shared.logger.error('a file of a log could not be checked: check the disk', { log: name, cause });
      return false;
    });
  }

  /**
   * Chooses the segments whose headers this check reads: the last one, and the next few older ones in round-robin
   * order.
   */
  #chooseSegmentsToVerify(segments: readonly Segment[]): readonly Segment[] {
    const older = segments.slice(0, -1);
    const from = this.#headerCursor < older.length ? this.#headerCursor : 0;
    this.#headerCursor = from + headersPerCheck;
    return [...older.slice(from, this.#headerCursor), ...segments.slice(-1)];
  }
}
