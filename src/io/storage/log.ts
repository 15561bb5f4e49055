/**
 * Append-only logs of records that survive the process and, optionally, a power failure. Every log of a node is in its
 * data directory.
 *
 * A record is identified by log id, generation (`life`) and sequence. Sequences start at 1 and increase by one. Each
 * opening of a log, and each truncation, starts a new generation. So if a sequence is lost with unsynced data and
 * assigned again, the new record is never mistaken for a duplicate.
 *
 * Small state (positions, sessions, settings) does not need its own log: see `StateStore`, whose tables share one.
 */
export interface Logs {
  /**
   * Opens a log, creating it if needed. Opening it again before `close` rejects with `in-use`. An idle open log costs
   * no timer, no open file and less than 4 KB.
   *
   * A name is any string of 1 to 200 characters. Lower-case letters, digits, `.`, `_` and `-` count as one; each byte
   * of other characters counts as three.
   */
  open(name: string, options?: LogOptions): Promise<Log>;
  /**
   * Lists all logs in the data directory, open or not. Names that begin with `$` belong to the storage itself and are
   * omitted.
   */
  list(): Promise<readonly string[]>;
  /** Deletes a log that is not open. */
  remove(name: string): Promise<void>;
}

/**
 * What an acknowledgement means.
 *
 * - `written`: the record survives the end of the process, however it ends.
 * - `interval`: the same, and while the process runs a power failure loses at most what came in the last
 *   `syncIntervalMs`.
 * - `synced`: it survives a power failure.
 */
export type Durability = 'written' | 'interval' | 'synced';

/**
 * When a record must be written.
 *
 * - `turn`: at the end of this event loop turn.
 * - `tick`: nobody waits for the record. While such records arrive frequently, they are written together within 40 ms,
 *   or as soon as a caller waits.
 */
export type WriteTiming = 'turn' | 'tick';

/** Options of a log. They are not stored, so pass them each time it is opened. */
export interface LogOptions {
  /** The durability that `stored()` waits for. @defaultValue 'synced' */
  readonly durability?: Durability;
  /**
   * For `interval`: the longest time between two syncs while records are appended. From 10 to 600,000. @defaultValue
   * 1000
   */
  readonly syncIntervalMs?: number;
  /** Limits beyond which the oldest records are deleted. @defaultValue nothing is deleted by itself */
  readonly retention?: LogRetention;
  /**
   * How to handle corruption.
   *
   * - `skip`: readers get a gap and continue.
   * - `cut`: like `skip`, but if no record after the corruption was acknowledged, the log is truncated there. Use it
   *   for records that depend on each other.
   * - `refuse`: like `cut`, but `open` also reads the whole log, and rejects with `damaged` if acknowledged records are
   *   missing.
   *
   * @defaultValue 'skip'
   */
  readonly damage?: 'skip' | 'cut' | 'refuse';
  /**
   * Size at which a new file is started. Only whole files are deleted. From 16 KiB to 1 GiB. @defaultValue 64 MiB, or
   * an eighth of the smallest limit of bytes
   */
  readonly fileBytes?: number;
  /**
   * With `high`, syncs never wait for those of other logs. Reserved for the Raft log of the cluster's registry.
   * @defaultValue 'normal'
   */
  readonly priority?: 'high' | 'normal';
  /**
   * Called when `whenFull: 'drop-oldest'` deletes records that a hold (see `Log.hold`) would keep: those from `from` to
   * before `next`. It must not throw.
   */
  readonly onDropped?: (from: number, next: number) => void;
  /** @internal Returns the log's current grace period, if any. */
  readonly findGrace?: () => LogGrace | undefined;
  /**
   * @internal Called when the disk is full. If it returns true, the log accepts records anyway, because they will free
   * space.
   */
  readonly usesReserve?: () => boolean;
}

/**
 * @internal A grace period is the time after a retention limit was lowered in which the earlier limit still protects
 * the data. These are the earlier limits. Records within them stay on disk even when `Log.first` moves past them. Such
 * records are called *hidden*, and are readable again after reopening.
 */
export interface LogGrace extends Pick<LogRetention, 'ageMs' | 'bytes' | 'records'> {
  /** If true, the new, lower limits do not move `Log.first` past the protected records, so they stay readable. */
  readonly isReadable: boolean;
  /** If true, `Log.trim` still deletes protected records, as long as no record is hidden. */
  readonly allowsTrim: boolean;
}

/**
 * Retention limits of a log. Only whole files are deleted, so slightly more than the limits stays on disk; reading
 * begins at `Log.first`. Records that a consumer has pinned with `Log.hold` are retained beyond `ageMs`, `bytes` and
 * `records`, up to `bytesMax`.
 */
export interface LogRetention {
  /** Age above which records are deleted, in milliseconds. */
  readonly ageMs?: number;
  /** Above this size, the oldest records are deleted. */
  readonly bytes?: number;
  /** Above this number, the oldest records are deleted. */
  readonly records?: number;
  /** Maximum size of the log on disk, including held records. @defaultValue no limit but the disk */
  readonly bytesMax?: number;
  /**
   * At `bytesMax`: `drop-oldest` deletes held records too, and their readers get a gap; `refuse` makes `append` throw
   * `disk-full`. A full disk always refuses. @defaultValue 'refuse'
   */
  readonly whenFull?: 'drop-oldest' | 'refuse';
}

/** One log that is open for reading and writing. After `close` every method throws or rejects with `stopped`. */
export interface Log {
  readonly name: string;
  /**
   * Random id of 32 hexadecimal digits, assigned when the log is created. A recreated log of the same name gets a new
   * id.
   */
  readonly id: string;
  /** The generation of the records that are appended now. */
  readonly life: number;
  /** Sequence of the oldest record that can be read; equals `end` when there is none. */
  readonly first: number;
  /**
   * @internal Oldest sequence on disk, including hidden records (see `LogGrace`). Custom implementations of `Log` have
   * no grace period and omit this member, so read it with `firstRetainedOf`.
   */
  readonly keptFrom?: number;
  /** @internal The result of `findGrace` when the log last applied its limits or was opened. */
  readonly grace?: LogGrace | undefined;
  /** End of the readable records. All records before this sequence are stored with the log's durability. */
  readonly end: number;
  /** The sequence that the next record gets. */
  readonly next: number;
  /** Bytes on the disk. */
  readonly bytes: number;
  /** Describes the incomplete end that was cut off when the log was opened. `undefined` if the end was intact. */
  readonly loss: LogLoss | undefined;
  /**
   * @internal The first unreadable record among those that were not known to be synced when the log was opened, if
   * readable ones follow. Either a power failure has torn that write, or it was synced and is corrupt.
   */
  readonly tailHoleAt?: number | undefined;
  /**
   * Optional. First sequence of the oldest missing file. Set if files were deleted or replaced while the log was open,
   * or the oldest ones were deleted before it was opened. Readers get their records as a `damaged` gap.
   */
  readonly missingFrom?: number | undefined;

  /**
   * Appends a record and returns its sequence. Records are written in batches at the end of this event loop turn, or as
   * `timing` says; use `stored()` to wait for that. The bytes are copied, so the caller may reuse them and the object.
   *
   * Throws, and appends nothing: `too-large` above 16 MiB; `overloaded` while too many bytes are queued for the disk
   * (see `ready`); `disk-full` when the log or the disk is full; `disk-failed` for some seconds after the disk has
   * failed twice.
   */
  append(record: LogRecord, timing?: WriteTiming): number;
  /**
   * Appends a whole batch from a `LogReader` of this or another node, and returns the sequence of its first record. It
   * is stored completely or not at all. Throws like `append`, and `invalid-value` for a malformed batch.
   */
  appendBatch(batch: NewBatch): number;
  /**
   * Resolves when everything appended so far is stored with the given `durability`, by default that of the log. All
   * callers in one event loop turn share a promise. Rejects with `disk-failed` or `disk-full` if storing fails; the
   * records may have been stored anyway. With the timing `tick`, the call only observes the result and does not make
   * the write happen sooner.
   */
  stored(durability?: Durability, timing?: WriteTiming): Promise<void>;
  /** Resolves when `append` has space again after `overloaded`, or immediately if it has space. */
  ready(): Promise<void>;

  /**
   * Reads from a sequence on: first the stored records, then new ones as they arrive. A start before `first` yields a
   * gap. Any number of readers may run concurrently.
   */
  read(from: number): LogReader;
  /**
   * @internal Like `read`, but includes hidden records (see `LogGrace`). Custom implementations of `Log` omit this
   * member, so call it through the function `readRetained`.
   */
  readKept?(from: number): LogReader;
  /** Approximate size on disk of the records from a sequence on. It is 0 only if there are none. */
  bytesFrom(sequence: number): number;
  /** The sequence of the first record that was appended at this time or later; `next` when there is none. */
  findTime(wallMs: number): Promise<number>;
  /**
   * Retains the records from `from` on until the hold is moved or released. Holds are not stored, so recreate them
   * after opening, before anything is deleted.
   */
  hold(from: number): LogHold;
  /**
   * Deletes the records before this sequence, except those that a hold needs. A file is removed once all its records
   * are deleted.
   */
  trim(before: number): void;
  /**
   * Optional. Starts a new file for later records, so that `trim` can remove all current records from the disk. Call it
   * when all records are stored.
   */
  endFile?(): void;
  /**
   * Optional. The first sequence in the file that has this record. `trim` deletes only whole files, so after a `trim`
   * up to there every record on the disk can be read.
   */
  findFileStart?(sequence: number): number | undefined;
  /**
   * Optional. Compacts the log: deletes individual records for which `isNeeded` returns false, and frees their space.
   * Each call processes one file, or a few small ones, from `from` on, in short steps. Resolves with the position to
   * continue from, or with `undefined` if the rest is still being written, held or not synced. Readers skip deleted
   * records without a gap. Calls must not overlap.
   */
  clean?(from: number, isNeeded: (topic: string, sequence: number) => boolean): Promise<CleanedRecords | undefined>;
  /**
   * Truncates the records from `from` on and starts a new generation, for logs that follow a leader. If `from` is
   * beyond `next`, all records are deleted and the next one gets the sequence `from`, for replicas that continue after
   * a snapshot. Resolves when the change survives a power failure. MUST NOT be called while `stored()` is pending.
   */
  cutEnd(from: number): Promise<void>;
  /** Optional. Checks for deleted files now; see `missingFrom`. Never rejects. */
  checkFiles?(): Promise<void>;
  /**
   * Optional. Calls the listener whenever deleted files are detected, and immediately if some were detected on opening.
   */
  listenMissing?(listener: () => void): void;
  /** Stores what was appended, and ends readers. */
  close(): Promise<void>;
}

/** The result of `clean`. */
export interface CleanedRecords {
  /** Sequence after the last record that was examined. */
  readonly next: number;
  readonly kept: number;
  readonly removed: number;
}

/**
 * A record to append. The topic and the headers are stored separately from the value, so that readers can filter
 * without decoding it.
 */
export interface LogRecord {
  /** At most 65,534 bytes of UTF-8; may be empty. */
  readonly topic: string;
  /** Headers in an encoding that the log's owner chooses; at most 65,534 bytes. */
  readonly headers?: Uint8Array;
  readonly value: Uint8Array;
}

/** Prevents the deletion of the records from a sequence on. */
export interface LogHold {
  /** Moves the hold, which can only move forward. */
  move(from: number): void;
  release(): void;
}

/**
 * Reads a log with backpressure from its caller: between two calls of `next` it holds no record.
 */
export interface LogReader {
  /** Where the next batch begins. Equal to the log's `end` when everything was read. */
  readonly position: number;
  /**
   * Resolves with the next batches, in order, as soon as there is one, or with none after the reader or the log is
   * closed. Their total size on disk is at most `maxBytes`, but at least one batch is returned. A batch has up to 256
   * KiB, or one larger record. Calls must not overlap.
   */
  next(maxBytes: number): Promise<readonly LogBatch[]>;
  close(): void;
}

/** A run of consecutive records, or a gap where records are missing. */
export type LogBatch = RecordBatch | GapBatch;

/** Records that were appended together. Read them with `RecordCursor` of protocol/log. */
export interface RecordBatch extends NewBatch {
  readonly kind: 'records';
  /** Sequence of the first record. A reader that begins in the middle of a batch gets the rest of it. */
  readonly first: number;
  /** Sequence after the last one. */
  readonly next: number;
  readonly life: number;
  readonly timeMs: number;
}

/** Records that cannot be read any more. */
export interface GapBatch {
  readonly kind: 'gap';
  readonly first: number;
  readonly next: number;
  /**
   * `removed`: the records were deleted from the front before the reader reached them. `damaged`: the disk lost or
   * corrupted them.
   */
  readonly reason: 'removed' | 'damaged';
}

/** A batch that can be appended: one from a reader, or one built with `RecordWriter` of protocol/log. */
export interface NewBatch {
  /** The encoded records. They do not contain their sequence, so they can be copied to another log as they are. */
  readonly body: Uint8Array;
  /** How many records there are, at least 1. Records that were removed from the middle of a log count too. */
  readonly count: number;
  /** When the records were first appended. @defaultValue now */
  readonly timeMs?: number;
  /**
   * The leader's term, for logs that different nodes write over time (Raft, replicated streams). It never decreases. @defaultValue
   * the last one
   */
  readonly term?: number;
  /** The source of the records, if they were first appended to another log. */
  readonly origin?: BatchOrigin;
}

/**
 * Identifies the source of copied records. The range from `first` to `next` includes records that a filter omitted, so
 * a transfer resumes at `next`. A batch that only reports records lost at the origin has one empty record and
 * `lost: true`.
 */
export interface BatchOrigin {
  readonly log: string;
  readonly life: number;
  readonly first: number;
  readonly next: number;
  readonly lost?: boolean;
}

/**
 * Describes an incomplete end that was cut off when a log was opened, as after a power failure. Records can also be
 * lost without a trace, so a program that stores a position must compare it with `next` after each opening: a higher
 * position refers to lost records.
 */
export interface LogLoss {
  /**
   * The first sequence that may have been lost. Records that were acknowledged as `synced` are lost only if the disk
   * falsely reported a sync.
   */
  readonly from: number;
  readonly bytes: number;
}
