import { Listeners } from '../../base/listeners.js';
import { createSerializer } from '../../base/time/serializer.js';
import type { Segment } from './segment-files.js';
import type { LogContext } from './storage-context.js';

/** What the search needs of its log. */
export interface MissingFilesLog {
  /** False for a file that the log has not completed or has given up. It may be absent, and has no stored record. */
  counts(segment: Segment): boolean;
  /** Nothing more may be written to this file. */
  abandon(segment: Segment): void;
}

/** One check reads the headers of the last file and of this many others, so that its work does not grow with the log. */
const headersPerCheck = 4;

/** Finds the files of a log that somebody else has deleted or replaced. The system reports no error for writes to such a file. */
export class MissingFiles {
  /** Is told after each find. */
  readonly listeners: Listeners<undefined> = new Listeners();
  readonly #context: LogContext;
  readonly #log: MissingFilesLog;
  readonly #inTurn = createSerializer();
  #from: number | undefined;
  /** Counts the headers that were read. */
  #turn = 0;

  constructor(context: LogContext, log: MissingFilesLog) {
    this.#context = context;
    this.#log = log;
  }

  /** The first sequence of the oldest file that was missing. */
  get from(): number | undefined {
    return this.#from;
  }

  /** Turns missing files into damaged ones. Never rejects: the next check retries. */
  check(): Promise<void> {
    const { name, shared } = this.#context;
    return this.#inTurn(() => this.#check()).catch((cause: unknown) => {
      shared.logger.error('the files of a log could not be checked: check the disk', { log: name, cause });
    });
  }

  /** Resolves when no check runs. */
  ended(): Promise<void> {
    return this.#inTurn(() => Promise.resolve());
  }

  async #check(): Promise<void> {
    const { name, segments, shared } = this.#context;
    const counted = segments.all.filter((segment) => this.#log.counts(segment));
    // A listing can miss a file that gets its name at that moment, so a second one confirms it.
    const found = new Set(await segments.findAbsent(await segments.findAbsent(counted)));
    for (const segment of this.#chooseDue(counted)) {
      if (!found.has(segment) && (await this.#isSwapped(segment))) found.add(segment);
    }
    const missing = counted.filter((segment) => found.has(segment) && segments.has(segment));
    const [oldest] = missing;
    if (oldest === undefined) return;
    this.#from = Math.min(this.#from ?? Infinity, oldest.first);
    for (const segment of missing) {
      segments.noteMissing(segment);
      this.#log.abandon(segment);
    }
    shared.metrics.faults.add();
    const fields = { log: name, files: missing.length, from: oldest.first };
    shared.logger.error('files of a log were deleted or replaced: find out what does that', fields);
    try {
      await segments.putStandIns(missing);
    } finally {
      this.listeners.tell(undefined);
    }
  }

  /** A file that cannot be read must not hide the finds of the same check. */
  #isSwapped(segment: Segment): Promise<boolean> {
    const { name, segments, shared } = this.#context;
    return segments.isSwapped(segment).catch((cause: unknown) => {
      shared.logger.error('a file of a log could not be checked: check the disk', { log: name, cause });
      return false;
    });
  }

  #chooseDue(segments: readonly Segment[]): readonly Segment[] {
    const older = segments.slice(0, -1);
    const from = this.#turn < older.length ? this.#turn : 0;
    this.#turn = from + headersPerCheck;
    return [...older.slice(from, this.#turn), ...segments.slice(-1)];
  }
}
