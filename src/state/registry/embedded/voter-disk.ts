/**
 * The disk storage of a voter, which is a node that keeps the embedded registry by Raft. The `VoterDriver` appends its
 * votes and Raft entries as records of one log. A checkpoint is a series of records with the voter's whole state, and
 * makes all earlier records obsolete. A *mark* outside the log notes the log's length, so that a lost tail is detected
 * at the next start.
 */
import { ByteReader, ByteWriter, emptyBytes } from '../../../base/bytes.ts';
import { ClusterError } from '../../../base/errors.ts';
import { LogScrubber, type LogScrubberDeps } from '../../../io/storage/log-scrubber.ts';
import type { Log, LogRecord } from '../../../io/storage/log.ts';
import type { StateStore } from '../../../io/storage/state-store.ts';
import { checkpointRecords, type VoterData } from './voter-records.ts';

type VoterCheckParts = Pick<LogScrubberDeps, 'clock' | 'logger' | 'rewrite'>;

/** Stores the records of a voter in order. After one write fails, all later writes fail too. */
export interface VoterDisk {
  /** Resolves when the records are synced. */
  append(records: readonly LogRecord[]): Promise<void>;
  /**
   * Stores the voter's whole state, and frees the space of earlier records. With `erases`, these are removed from the
   * disk immediately, instead of when their whole file becomes obsolete.
   */
  checkpoint(data: VoterData, erases?: boolean): Promise<void>;
  /** Records the length of the log and the number of voters in the `LogMark`. */
  mark(voters: number): Promise<void>;
  /** Starts a background check for corruption and deleted files. The caller must stop it. */
  startCheck?(parts: VoterCheckParts): LogScrubber;
  close(): Promise<void>;
}

/** The disk of a sole voter without a data directory. It stores nothing. */
export const noDisk: VoterDisk = {
  append: () => Promise.resolve(),
  checkpoint: () => Promise.resolve(),
  mark: () => Promise.resolve(),
  close: () => Promise.resolve(),
};

/**
 * The expected length of the log, stored separately in the state store. The log alone cannot detect that its last file
 * is missing or truncated.
 */
export interface LogMark {
  /** The number in the log's name. A corrupt log is left for inspection, and the next generation replaces it. */
  readonly generation: number;
  /** All records before this sequence number were synced. */
  readonly end: number;
  /** The number of voters, or 0 if unknown. */
  readonly voters: number;
}

/** Key beside the mark under which a sole voter stores its last address and node name, separated by a space. */
export const soleVoterKey = 'node';

/** Reads the `LogMark`. All fields are 0 if there is none. */
export function readMark(state: StateStore): LogMark {
  const reader = new ByteReader(state.table('registry').get('mark') ?? emptyBytes);
  return { generation: reader.varint(), end: reader.varint(), voters: reader.varint() };
}

/** Rewrites the mark, as a cheap test of whether the disk accepts writes. Rejects with `disk-full` or `disk-failed`. */
export async function probeDisk(state: StateStore): Promise<void> {
  const table = state.table('registry');
  table.put('mark', table.get('mark') ?? emptyBytes);
  await state.stored();
}

/**
 * A `VoterDisk` on one append-only log. A Raft entry is overwritten by appending a later record with the same index.
 */
export class LogDisk implements VoterDisk {
  readonly #log: Log;
  readonly #state: StateStore;
  readonly #generation: number;
  /**
   * Two promise chains keep the writes in order: this one resolves when all records so far are appended, and `#stored`
   * when they are synced.
   */
  #appended: Promise<unknown> = Promise.resolve();
  #stored: Promise<unknown> = Promise.resolve();

  constructor(log: Log, state: StateStore, generation: number) {
    this.#log = log;
    this.#state = state;
    this.#generation = generation;
  }

  async append(records: readonly LogRecord[]): Promise<void> {
    await this.#store(records);
  }

  async checkpoint(data: VoterData, erases = false): Promise<void> {
    const [first] = await this.#store(checkpointRecords(data), erases);
    // Trim at a file boundary, so that the background check still covers all of the first file. Startup rejects
    // corruption anywhere in a file, even in obsolete records.
    this.#log.trim(this.#log.findFileStart?.(first) ?? first);
  }

  async mark(voters: number): Promise<void> {
    const writer = new ByteWriter(32);
    for (const count of [this.#generation, this.#log.end, voters]) writer.varint(count);
    // Use the reserved space, as the log does, because a change that frees a full disk needs the registry.
    this.#state.write([{ table: 'registry', key: 'mark', value: writer.view() }], 'reserve');
    await this.#state.stored();
  }

  startCheck(parts: VoterCheckParts): LogScrubber {
    return new LogScrubber({ ...parts, log: this.#log, subject: 'the log of this voter' });
  }

  async close(): Promise<void> {
    // A failed write has already been reported to its caller.
    await Promise.allSettled([this.#stored]);
    await this.#log.close();
  }

  /**
   * Appends and syncs records, and resolves with the sequence number of the first. Later records are appended while
   * these are being synced.
   */
  #store(records: readonly LogRecord[], startsNewFile = false): Promise<[number, ...unknown[]]> {
    const appended = this.#appended.then(() => this.#appendAll(records, startsNewFile));
    const stored = Promise.all([appended, appended.then(() => this.#log.stored()), this.#stored]);
    this.#appended = appended;
    // Drop the results, so that the promise chain retains no memory.
    this.#stored = stored.then(() => undefined);
    return this.#stored.then(() => stored);
  }

  async #appendAll(records: readonly LogRecord[], beginsFile: boolean): Promise<number> {
    if (beginsFile) {
      await this.#log.stored();
      this.#log.endFile?.();
    }
    const first = this.#log.next;
    for (const record of records) {
      while (!this.#tryAppend(record)) await this.#log.ready();
    }
    return first;
  }

  #tryAppend(record: LogRecord): boolean {
    try {
      this.#log.append(record);
      return true;
    } catch (error) {
      if (ClusterError.from(error, 'disk-failed').code === 'overloaded') return false;
      throw error;
    }
  }
}
