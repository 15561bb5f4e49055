/**
 * Logs: rows of records that survive the process and, if wanted, a power failure. Every log of a node lies in its data directory.
 *
 * A record is known by (log id, life, sequence). Sequences grow by one from 1. Each opening of a log, and each cut of its end, begins a
 * new life: a number that was lost with unsynced data and given again is never mistaken for a repetition.
 *
 * Small state (positions, sessions, settings) does not need a log of its own: see `StateStore`, whose tables share one.
 */
export interface Logs {
  /**
   * Opens a log, and makes it if it does not exist. A second opening before `close` rejects with `in-use`. An open log that nobody uses
   * costs no timer, no open file and less than 4 KB.
   *
   * Names are the caller's text, 1 to 200 characters long. Lower-case letters, digits, `.`, `_` and `-` count as one, each byte of others as three.
   */
  open(name: string, options?: LogOptions): Promise<Log>;
  /** Names of all logs in the folder, open or not. Those that begin with `$` belong to the storage itself and are left out. */
  list(): Promise<readonly string[]>;
  /** Deletes a log that is not open. */
  remove(name: string): Promise<void>;
}

/**
 * What an acknowledgement means.
 *
 * - `written`: the record survives the end of the process, however it ends.
 * - `interval`: the same, and while the process runs a power failure loses at most what came in the last `syncIntervalMs`.
 * - `synced`: it survives a power failure.
 */
export type Durability = 'written' | 'interval' | 'synced';

/**
 * When a record must be on its way to the disk.
 *
 * - `turn`: at the end of this turn.
 * - `tick`: nobody waits for it. While such records come densely, they are written together within 40 ms, or as soon as somebody waits.
 */
export type WriteTiming = 'turn' | 'tick';

/** How a log is kept. Each opening says it again. */
export interface LogOptions {
  /** What `stored()` waits for. @defaultValue 'synced' */
  readonly durability?: Durability;
  /** For `interval`: the longest time between two syncs while records come. From 10 to 600,000. @defaultValue 1000 */
  readonly syncIntervalMs?: number;
  /** What may be deleted from the front. @defaultValue nothing is deleted by itself */
  readonly retention?: LogRetention;
  /**
   * What to do with damage. `skip`: readers get a gap and continue. `cut`: the same, but damage behind which nothing was acknowledged ends the
   * log, for records that build on each other. `refuse`: like `cut`, and `open` reads everything and rejects with `damaged` when
   * acknowledged records are missing. @defaultValue 'skip'
   */
  readonly damage?: 'skip' | 'cut' | 'refuse';
  /** Where a new file begins: files are deleted whole. From 16 KiB to 1 GiB. @defaultValue 64 MiB, or an eighth of the smallest limit of bytes */
  readonly fileBytes?: number;
  /** Syncs of `high` never wait for those of other logs. For the registry alone. @defaultValue 'normal' */
  readonly priority?: 'high' | 'normal';
  /** Called when `drop-oldest` deletes records that a hold or the limits would keep: those from `from` to before `next`. It must not throw. */
  readonly onDropped?: (from: number, next: number) => void;
  /**
   * Asked before `drop-oldest` deletes the records before `next` for a disk that is nearly full, and again some seconds after a no. With `isFull`, the
   * disk refuses records already. It must not throw. @defaultValue always yes
   */
  readonly mayDrop?: (next: number, isFull: boolean) => boolean;
  /** @internal Returns the grace period that the log is in now. */
  readonly findGrace?: () => LogGrace | undefined;
  /** @internal Asked on a full disk. With true, the log takes records all the same, because they lead to more space. */
  readonly usesReserve?: () => boolean;
}

/**
 * @internal The limits of a grace period. Records within them stay in the files although `first` passes them, and the next opening has them
 * again. With `isReadable`, the limits of the log do not pass them either. With `allowsTrim`, `trim` deletes while no record is hidden.
 */
export interface LogGrace extends Pick<LogRetention, 'ageMs' | 'bytes' | 'records'> {
  readonly isReadable: boolean;
  readonly allowsTrim: boolean;
}

/**
 * Limits of a log. Whole files are deleted, so a little more than the limits stays on the disk; `first` says where reading begins.
 * What a hold still needs is kept beyond `ageMs`, `bytes` and `records`, up to `bytesMax`.
 */
export interface LogRetention {
  /** Records that are older are deleted, in milliseconds. */
  readonly ageMs?: number;
  /** Above this size, the oldest records are deleted. */
  readonly bytes?: number;
  /** Above this number, the oldest records are deleted. */
  readonly records?: number;
  /** The most that the log may take on the disk, held records included. @defaultValue no limit but the disk */
  readonly bytesMax?: number;
  /**
   * At `bytesMax`, or when the disk is nearly full: `drop-oldest` deletes held records too, and their readers get a gap; `refuse` makes
   * `append` throw `disk-full`. @defaultValue 'refuse'
   */
  readonly whenFull?: 'drop-oldest' | 'refuse';
}

/** One log that is open for reading and writing. After `close` every method throws or rejects with `stopped`. */
export interface Log {
  readonly name: string;
  /** Random, made with the log, 32 hexadecimal digits: a deleted log of the same name had another. */
  readonly id: string;
  /** The life of records that are appended now. */
  readonly life: number;
  /** Sequence of the oldest record that can be read; equals `end` when there is none. */
  readonly first: number;
  /** @internal The logs of a program have no grace period and lack this member, so use `keptFromOf`. */
  readonly keptFrom?: number;
  /** @internal What `findGrace` returned when the log last applied its limits, or when it was opened. */
  readonly grace?: LogGrace | undefined;
  /** Readers see the records before this one: those that are stored as the log's durability asks. */
  readonly end: number;
  /** The sequence that the next record gets. */
  readonly next: number;
  /** Bytes on the disk. */
  readonly bytes: number;
  /** What was wrong with the end of the log when it was opened; `undefined` when nothing was. */
  readonly loss: LogLoss | undefined;
  /** Optional. Set when files were deleted or replaced under the open log, or the oldest ones were deleted before its opening: where the oldest of them began. Readers get their records as damaged. */
  readonly missingFrom?: number | undefined;

  /**
   * Takes a record and returns its sequence. It is written with others at the end of this turn, or as `timing` says; `stored()` says when it is safe. The
   * bytes are copied, so the caller may use them, and the object, again.
   *
   * Throws, and takes nothing: `too-large` above 16 MiB; `overloaded` while too many bytes wait for the disk (see `ready`); `disk-full`
   * when the log or the disk is full; `disk-failed` for some seconds after the disk has failed twice.
   */
  append(record: LogRecord, timing?: WriteTiming): number;
  /**
   * Takes a whole batch as `LogReader` gave it, here or on another node, and returns the sequence of its first record. It is stored
   * completely or not at all. Throws like `append`, and `invalid-value` for a malformed one.
   */
  appendBatch(batch: NewBatch): number;
  /**
   * Resolves when everything appended so far is stored: as safe as the log's durability says, or as `durability` asks. All callers of one
   * turn share one promise. Rejects with `disk-failed` or `disk-full` when it cannot be stored; it may be there after all.
   * With the timing `tick`, the caller only wants to know the result, and records continue waiting.
   */
  stored(durability?: Durability, timing?: WriteTiming): Promise<void>;
  /** Resolves when `append` has space again after `overloaded`; at once when it has. */
  ready(): Promise<void>;

  /** Reads from a sequence on: first what is there, then what comes. Before `first` it begins with a gap. Any number may read at once. */
  read(from: number): LogReader;
  /** @internal The logs of a program lack this member too, so use the function `readKept`. */
  readKept?(from: number): LogReader;
  /** About how many bytes the records from a sequence on take on the disk; 0 only when there are none. */
  bytesFrom(sequence: number): number;
  /** The sequence of the first record that was appended at this time or later; `next` when there is none. */
  findTime(wallMs: number): Promise<number>;
  /** Keeps records from `from` on until the hold moves or ends. Holds are not stored: make them again before anything is deleted. */
  hold(from: number): LogHold;
  /** Deletes records before this one, as far as no hold needs them. Files go when all their records are deleted. */
  trim(before: number): void;
  /** Optional. Call it when all records are stored. Later ones go to a new file, so that `trim` can remove all present records from the disk. */
  endFile?(): void;
  /** Optional. The first sequence in the file that has this record. `trim` deletes only whole files, so after a `trim` up to there every record on the disk can be read. */
  findFileStart?(sequence: number): number | undefined;
  /**
   * Optional. Deletes single records for which `isNeeded` returns false, and frees their space. Takes one file, or a few small ones, from `from` on, in short
   * steps, and resolves with where to continue; with `undefined` when the rest is still being written, held or not synced. Readers do not see these records any
   * more, and get no gap for them. One call at a time.
   */
  clean?(from: number, isNeeded: (topic: string, sequence: number) => boolean): Promise<CleanedRecords | undefined>;
  /**
   * Takes back the records from `from` on and begins a new life: for logs that follow a leader. Beyond `next`, it deletes all records, and the
   * next one gets the sequence `from`: for copies that continue after a snapshot. Resolves when that survives a power failure.
   * MUST NOT be called while `stored()` is pending.
   */
  cutEnd(from: number): Promise<void>;
  /** Optional. Looks for deleted files now; see `missingFrom`. Never rejects. */
  checkFiles?(): Promise<void>;
  /** Optional. Calls the listener each time when deleted files were found, and at once if the opening has found some. */
  listenMissing?(listener: () => void): void;
  /** Stores what was appended, and ends readers. */
  close(): Promise<void>;
}

/** What `clean` did. */
export interface CleanedRecords {
  /** Sequence after the last record that was looked at. */
  readonly next: number;
  readonly kept: number;
  readonly removed: number;
}

/** What is appended. The topic and the headers are stored apart from the value, so that readers can choose without decoding it. */
export interface LogRecord {
  /** At most 65,534 bytes of UTF-8; may be empty. */
  readonly topic: string;
  /** In a form that the log's owner chooses; at most 65,534 bytes. */
  readonly headers?: Uint8Array;
  readonly value: Uint8Array;
}

/** Says that records from a sequence on are still needed. */
export interface LogHold {
  /** Only forwards. */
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
   * Resolves with the next batches, in order, as soon as there is one; with none after `close` of reader or log. Together they have at most
   * `maxBytes` on the disk, but one batch always comes: batches have up to 256 KiB, or one larger record. One call at a time.
   */
  next(maxBytes: number): Promise<readonly LogBatch[]>;
  close(): void;
}

/** Some records in a row, or the statement that they are missing. */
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
  /** `removed`: deleted from the front before the reader came. `damaged`: the disk lost or changed them. */
  readonly reason: 'removed' | 'damaged';
}

/** A batch that can be appended: what a reader gave, or what `RecordWriter` of protocol/log made. */
export interface NewBatch {
  /** The encoded records. They do not contain their sequence, so they can be copied to another log as they are. */
  readonly body: Uint8Array;
  /** How many records there are, at least 1. Records that were removed from the middle of a log count too. */
  readonly count: number;
  /** When they were appended first. @defaultValue now */
  readonly timeMs?: number;
  /** A number for logs that several nodes write in turn (Raft, replicated streams); it never falls. @defaultValue the last one */
  readonly term?: number;
  /** Where the records came from, when they were appended somewhere else first. */
  readonly origin?: BatchOrigin;
}

/**
 * The identity of copied records. It covers `first` to `next`, also where a filter left some of them out: who continues a transfer begins
 * at `next`. A batch that says only that the origin lost records has one empty record and `lost: true`.
 */
export interface BatchOrigin {
  readonly log: string;
  readonly life: number;
  readonly first: number;
  readonly next: number;
  readonly lost?: boolean;
}

/**
 * The end of a log was incomplete when it was opened, as after a power failure. It was cut off. Records can also be missing without a trace,
 * so a program that stores a position compares it with `next` after each opening: a higher one belongs to lost records.
 */
export interface LogLoss {
  /** The first sequence that may have been lost. Records that were acknowledged as `synced` are lost only if the disk lied. */
  readonly from: number;
  readonly bytes: number;
}
