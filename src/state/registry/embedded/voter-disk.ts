import { ByteReader, ByteWriter, emptyBytes } from '../../../base/bytes.js';
import { ClusterError } from '../../../base/errors.js';
import { LogCheck, type LogCheckParts } from '../../../io/storage/log-check.js';
import type { Log, LogRecord } from '../../../io/storage/log.js';
import type { StateStore } from '../../../io/storage/state-store.js';
import { checkpointRecords, type VoterData } from './voter-records.js';

type VoterCheckParts = Pick<LogCheckParts, 'clock' | 'logger' | 'rewrite'>;

/** Stores the records of a voter in order. After one failure, everything later fails too. */
export interface VoterDisk {
  /** Resolves when the records survive a power failure. */
  append(records: readonly LogRecord[]): Promise<void>;
  /** The same, and it frees the space of all earlier records. With `erases` they leave the disk at once, and not with their file. */
  checkpoint(data: VoterData, erases?: boolean): Promise<void>;
  /** Notes outside of the log how long the log is. */
  mark(voters: number): Promise<void>;
  /** Begins to look for damage and for deleted files in the background. The caller stops the check. */
  startCheck?(parts: VoterCheckParts): LogCheck;
  close(): Promise<void>;
}

/** The disk of a single voter without a data folder. */
export const noDisk: VoterDisk = {
  append: () => Promise.resolve(),
  checkpoint: () => Promise.resolve(),
  mark: () => Promise.resolve(),
  close: () => Promise.resolve(),
};

/** A log cannot know that its last file is missing or shortened. This note in the state store shows it. */
export interface LogMark {
  /** The number in the name of the log. A damaged log stays for inspection, and the next one takes its place. */
  readonly generation: number;
  /** The records before this one were synced. */
  readonly end: number;
  /** The number of voters; 0 if it is not known. */
  readonly voters: number;
}

/** All numbers are 0 if there is no mark. */
export function readMark(state: StateStore): LogMark {
  const reader = new ByteReader(state.table('registry').get('mark') ?? emptyBytes);
  return { generation: reader.varint(), end: reader.varint(), voters: reader.varint() };
}

/** Stores the mark once more, which shows cheaply whether the disk has space. Rejects with `disk-full` or `disk-failed`. */
export async function probeDisk(state: StateStore): Promise<void> {
  const table = state.table('registry');
  table.put('mark', table.get('mark') ?? emptyBytes);
  await state.stored();
}

/** A `VoterDisk` on one log. It only appends: an entry that replaces another one is a later record. */
export class LogDisk implements VoterDisk {
  readonly #log: Log;
  readonly #state: StateStore;
  readonly #generation: number;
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
    // A start reads whole files and refuses damage anywhere in them, so the check must see whole files too.
    this.#log.trim(this.#log.findFileStart?.(first) ?? first);
  }

  async mark(voters: number): Promise<void> {
    const writer = new ByteWriter(32);
    for (const count of [this.#generation, this.#log.end, voters]) writer.varint(count);
    // Like the log, because a change that frees a full disk needs the registry.
    this.#state.write([{ table: 'registry', key: 'mark', value: writer.view() }], 'reserve');
    await this.#state.stored();
  }

  startCheck(parts: VoterCheckParts): LogCheck {
    return new LogCheck({ ...parts, log: this.#log, subject: 'the log of this voter' });
  }

  async close(): Promise<void> {
    // The caller of a failed write has its error.
    await Promise.allSettled([this.#stored]);
    await this.#log.close();
  }

  /** Resolves with the sequence of the first record. The next records are appended while these are synced. */
  #store(records: readonly LogRecord[], beginsFile = false): Promise<[number, ...unknown[]]> {
    const appended = this.#appended.then(() => this.#appendAll(records, beginsFile));
    const stored = Promise.all([appended, appended.then(() => this.#log.stored()), this.#stored]);
    this.#appended = appended;
    // Without the values, so that the chain holds no memory.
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
