import type { Durability } from '../../../../src/io/storage/log.ts';

/** The checker's model of one record. */
interface KnownRecord {
  readonly number: number;
  sequence: number;
  /**
   * The guarantee for the record:
   * - `open`: in flight. It may or may not survive a crash.
   * - `refused`: like `open`, but it will never be acknowledged.
   * - `kept`: must survive the end of the process.
   * - `safe`: must also survive a power failure.
   * - `gone`: must never be seen again.
   * - `free`: may have been deleted, and may reappear with the rest of its file.
   */
  state: 'open' | 'refused' | 'kept' | 'safe' | 'gone' | 'free';
  /** The time of the record's first acknowledgement, or 0 before it. */
  storedMs: number;
}

/** The result of reading a log from beginning to end. */
export interface LogScan {
  /** The sequence of the oldest record that the log retains. */
  readonly first: number;
  /** The sequence that the next appended record will get. */
  readonly next: number;
  readonly records: readonly SeenRecord[];
  /** Ranges of sequences that the log reported as lost, from `first` up to but excluding `next`. */
  readonly gaps: readonly { readonly first: number; readonly next: number }[];
  /** The sequence from which the log's tail was truncated, if it was. */
  readonly lostFrom: number | undefined;
}

/** A record as a reader received it. */
export interface SeenRecord {
  readonly sequence: number;
  /** The generation of the log in which the record was written. */
  readonly generation: number;
  readonly number: number;
}

/** The guarantees that a run relaxes, depending on the faults that it injects. */
export interface RelaxedGuarantees {
  /** True if stored bytes are corrupted. Records may then be missing where the log reports a loss. */
  readonly isCorrupt: boolean;
  /** True if the disk reports syncs that it did not perform. The log may then use a generation twice. */
  readonly isLying: boolean;
  /**
   * False if a power failure may lose even records that were acknowledged as synced. That is so on a disk that fakes
   * syncs. It is also so if syncs fail and the log's durability is weaker than `synced`, because such a log does not
   * keep its records in memory to write them again.
   */
  readonly syncedRecordsSurvive: boolean;
}

/**
 * Checks that an on-disk log keeps its durability promises across simulated crashes. `LogRun` reports each append,
 * acknowledgement and failure to it, and passes the log's contents after each restart. It shares no code with the log.
 *
 * The checker numbers the records consecutively, and never reuses a number. A record's `sequence` is the position that
 * the log has assigned. The log can reuse a sequence after it has lost records, but must then start a new generation.
 */
export class LogChecker {
  readonly #name: string;
  readonly #guarantees: RelaxedGuarantees;
  readonly #records: KnownRecord[] = [];
  /** The number of the record that any reader has ever seen at each generation and sequence. */
  readonly #recordAtPosition = new Map<string, number>();
  /** The violations found so far, at most 20. */
  readonly faults: string[] = [];

  constructor(name: string, guarantees: RelaxedGuarantees) {
    this.#name = name;
    this.#guarantees = guarantees;
  }

  get count(): number {
    return this.#records.length;
  }

  /** Appends a record through the callback, which takes the record's number and returns its sequence. */
  appendToLog(append: (number: number) => number): void {
    const number = this.#records.length;
    this.#records.push({ number, sequence: append(number), state: 'open', storedMs: 0 });
  }

  /** Marks all records with a number below `before` as acknowledged. */
  markAcknowledged(before: number, durability: Durability, nowMs: number): void {
    for (const record of this.#records.slice(0, before)) {
      if (record.state !== 'open' && record.state !== 'kept') continue;
      if (record.state === 'open') record.storedMs = nowMs;
      record.state = durability === 'synced' ? 'safe' : 'kept';
    }
  }

  /** Marks the records with a number below `before` that are still in flight as refused. */
  refused(before: number): void {
    for (const record of this.#records.slice(0, before)) if (record.state === 'open') record.state = 'refused';
  }

  /** Allows the record with this sequence to be deleted from now on. */
  markDeletable(sequence: number): void {
    for (const record of this.#records) {
      if (record.state !== 'gone' && record.sequence === sequence) record.state = 'free';
    }
  }

  /**
   * Records a truncation from the sequence `from`. Until it is confirmed (`isDone`), the records may still be present.
   */
  markTruncated(from: number, isDone: boolean): void {
    for (const record of this.#records) {
      if (record.sequence >= from && record.state !== 'gone') record.state = isDone ? 'gone' : 'open';
    }
  }

  /**
   * Records a power failure, which may lose unsynced records. A log that syncs at intervals must already have synced
   * the records acknowledged before `safeBeforeMs`, so those must still survive.
   */
  powerFailed(safeBeforeMs: number): void {
    for (const record of this.#records) {
      if (record.state === 'kept' && record.storedMs >= safeBeforeMs) record.state = 'open';
      if (record.state === 'safe' && !this.#guarantees.syncedRecordsSurvive) record.state = 'open';
    }
  }

  /** Checks a record that a reader received. */
  checkSeenRecord({ sequence, generation, number }: SeenRecord): void {
    const record = this.#records[number];
    if (record === undefined || record.sequence !== sequence || record.state === 'gone') {
      this.#fail(`record ${number} was seen as ${sequence} of life ${generation}, and is ${JSON.stringify(record)}`);
    }
    const identity = `${generation}/${sequence}`;
    const earlierNumber = this.#recordAtPosition.get(identity);
    if (earlierNumber !== undefined && earlierNumber !== number && !this.#guarantees.isLying) {
      this.#fail(`sequence ${sequence} of life ${generation} was record ${earlierNumber} and is ${number}`);
    }
    this.#recordAtPosition.set(identity, number);
  }

  /**
   * Checks the full contents of a log after it was opened. Records that are present must stay from now on, and missing
   * ones must not reappear.
   */
  checkAfterOpening(scan: LogScan, durability: Durability): void {
    const seenNumbers = new Set<number>();
    let previousNumber = -1;
    for (const record of scan.records) {
      this.checkSeenRecord(record);
      if (record.number <= previousNumber) this.#fail(`record ${record.number} comes after ${previousNumber}`);
      previousNumber = record.number;
      seenNumbers.add(record.number);
    }
    for (const record of this.#records) {
      if (seenNumbers.has(record.number)) this.#markPresent(record, durability);
      else this.#markMissing(record, scan);
    }
  }

  #markPresent(record: KnownRecord, durability: Durability): void {
    if (record.state === 'gone' || record.state === 'free') return;
    // A log with the durability `synced` syncs the records that it finds on opening, before any reader sees them.
    if (durability === 'synced') record.state = 'safe';
    else if (record.state !== 'safe') record.state = 'kept';
  }

  /**
   * Handles a record that the scan did not find. An acknowledged record may only be missing in a run that corrupts
   * data, and only if the log reported the loss.
   */
  #markMissing(record: KnownRecord, scan: LogScan): void {
    const { sequence, state } = record;
    if (state === 'kept' || state === 'safe') {
      const isReported =
        scan.gaps.some(({ first, next }) => sequence >= first && sequence < next) ||
        sequence >= (scan.lostFrom ?? Infinity);
      if (!this.#guarantees.isCorrupt) this.#fail(`record ${record.number} (${sequence}, ${state}) is missing`);
      else if (!isReported) this.#fail(`record ${record.number} (${sequence}, ${state}) is missing without a report`);
    }
    if (state !== 'free') record.state = 'gone';
  }

  #fail(message: string): void {
    if (this.faults.length < 20) this.faults.push(`${this.#name}: ${message}`);
  }
}
