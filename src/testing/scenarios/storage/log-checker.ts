import type { Durability } from '../../../io/storage/log.js';

/** What the checker was told of one record. */
interface KnownRecord {
  readonly number: number;
  sequence: number;
  /**
   * `open`: on its way; may be there after a crash or not. `refused`: the same, and it will never be acknowledged. `kept`: must survive the end of the process. `safe`: must survive a power failure
   * too. `gone`: must never be seen again. `free`: was deleted, and may come back with the rest of its file.
   */
  state: 'open' | 'refused' | 'kept' | 'safe' | 'gone' | 'free';
  storedMs: number;
}

/** What was seen when a log was read from its beginning to its end. */
export interface LogSight {
  readonly first: number;
  readonly next: number;
  readonly records: readonly SeenRecord[];
  readonly gaps: readonly { readonly first: number; readonly next: number }[];
  /** Where the end was cut off, if it was. */
  readonly lostFrom: number | undefined;
}

/** A record as a reader got it. */
export interface SeenRecord {
  readonly sequence: number;
  readonly life: number;
  readonly number: number;
}

/** What a run allows, by the faults that it draws. */
export interface CheckerRules {
  /** Stored bytes were changed: records may be missing where the log says so. */
  readonly isCorrupt: boolean;
  /** The disk says that it synced and did not: lives may be used twice. */
  readonly isLying: boolean;
  /** False when nothing is safe from a power failure: on a lying disk, and after failed syncs of a log that does not keep its records until then. */
  readonly keepsSafe: boolean;
}

/**
 * Knows each record that was appended to one log and what was promised of it, and compares that with what can be read. It shares no code with
 * the log.
 */
export class LogChecker {
  readonly #name: string;
  readonly #rules: CheckerRules;
  readonly #records: KnownRecord[] = [];
  /** Which record was seen under an identity, by anybody, at any time. */
  readonly #identities = new Map<string, number>();
  readonly faults: string[] = [];

  constructor(name: string, rules: CheckerRules) {
    this.#name = name;
    this.#rules = rules;
  }

  get count(): number {
    return this.#records.length;
  }

  /** A record was handed over; returns its number. */
  append(append: (number: number) => number): void {
    const number = this.#records.length;
    this.#records.push({ number, sequence: append(number), state: 'open', storedMs: 0 });
  }

  /** Everything before this record number was acknowledged. */
  stored(before: number, durability: Durability, nowMs: number): void {
    for (const record of this.#records.slice(0, before)) {
      if (record.state !== 'open' && record.state !== 'kept') continue;
      if (record.state === 'open') record.storedMs = nowMs;
      record.state = durability === 'synced' ? 'safe' : 'kept';
    }
  }

  /** Those before this record number that are still on their way were refused. */
  refused(before: number): void {
    for (const record of this.#records.slice(0, before)) if (record.state === 'open') record.state = 'refused';
  }

  /** This record may be deleted from now on. */
  unneeded(sequence: number): void {
    for (const record of this.#records) {
      if (record.state !== 'gone' && record.sequence === sequence) record.state = 'free';
    }
  }

  /** The end was cut: these records are taken back. While it was not confirmed, they may still be there. */
  cut(from: number, isDone: boolean): void {
    for (const record of this.#records) {
      if (record.sequence >= from && record.state !== 'gone') record.state = isDone ? 'gone' : 'open';
    }
  }

  /** The power failed: what was not synced may be gone. `safeBeforeMs`: what was stored earlier must have been synced. */
  powerFailed(safeBeforeMs: number): void {
    for (const record of this.#records) {
      if (record.state === 'kept' && record.storedMs >= safeBeforeMs) record.state = 'open';
      if (record.state === 'safe' && !this.#rules.keepsSafe) record.state = 'open';
    }
  }

  /** A reader saw a record while the log was in use. */
  saw({ sequence, life, number }: SeenRecord): void {
    const record = this.#records[number];
    if (record === undefined || record.sequence !== sequence || record.state === 'gone') {
      this.#fail(`record ${number} was seen as ${sequence} of life ${life}, and is ${JSON.stringify(record)}`);
    }
    const identity = `${life}/${sequence}`;
    const known = this.#identities.get(identity);
    if (known !== undefined && known !== number && !this.#rules.isLying) {
      this.#fail(`sequence ${sequence} of life ${life} was record ${known} and is ${number}`);
    }
    this.#identities.set(identity, number);
  }

  /** The log was opened and read as a whole. What is there now must stay; what is not must not come back. */
  opened(sight: LogSight, durability: Durability): void {
    const seen = new Set<number>();
    let last = -1;
    for (const record of sight.records) {
      this.saw(record);
      if (record.number <= last) this.#fail(`record ${record.number} comes after ${last}`);
      last = record.number;
      seen.add(record.number);
    }
    for (const record of this.#records) {
      if (seen.has(record.number)) this.#keep(record, durability);
      else this.#miss(record, sight);
    }
  }

  #keep(record: KnownRecord, durability: Durability): void {
    if (record.state === 'gone' || record.state === 'free') return;
    // A log that promises to survive a power failure makes safe what it found, before anybody reads it.
    if (durability === 'synced') record.state = 'safe';
    else if (record.state !== 'safe') record.state = 'kept';
  }

  #miss(record: KnownRecord, sight: LogSight): void {
    const { sequence, state } = record;
    if (state === 'kept' || state === 'safe') {
      const isReported =
        sight.gaps.some(({ first, next }) => sequence >= first && sequence < next) ||
        sequence >= (sight.lostFrom ?? Infinity);
      if (!this.#rules.isCorrupt) this.#fail(`record ${record.number} (${sequence}, ${state}) is missing`);
      else if (!isReported) this.#fail(`record ${record.number} (${sequence}, ${state}) is missing without a report`);
    }
    if (state !== 'free') record.state = 'gone';
  }

  #fail(text: string): void {
    if (this.faults.length < 20) this.faults.push(`${this.#name}: ${text}`);
  }
}
