import { readField } from '../../../core/errors.js';
import type { RecordChoice } from '../../../io/storage/machine/remove-records.js';
import type {
  CleanedRecords,
  Durability,
  Log,
  LogBatch,
  LogHold,
  LogLoss,
  LogReader,
  LogRecord,
  NewBatch,
} from '../../../io/storage/log.js';
import type { Confirmations } from './confirmations.js';
import type { HeldStream } from './held-stream.js';
import type { Repairs } from './repairs.js';

/** The log of a home with a copy. A record counts as stored, and readers see it, only when it is confirmed. */
export class ConfirmedLog implements Log {
  /** The id of the stream, which is the same on every home. */
  readonly id: string;
  /** The log takes no more records until it is opened again. */
  hasFailed = false;
  readonly #held: HeldStream;
  readonly #log: Log;
  readonly #repairs: Repairs;
  readonly #confirmations: Confirmations;
  #turn: { readonly local: Promise<void>; readonly confirmed: Promise<void> } | undefined;

  constructor(held: HeldStream, confirmations: Confirmations) {
    this.id = held.row.id;
    this.#held = held;
    this.#log = held.log;
    this.#repairs = held.repairs;
    this.#confirmations = confirmations;
  }

  get end(): number {
    return Math.max(this.first, this.#confirmations.next);
  }

  get name(): string {
    return this.#log.name;
  }

  get life(): number {
    return this.#log.life;
  }

  get first(): number {
    return this.#log.first;
  }

  get next(): number {
    return this.#log.next;
  }

  get bytes(): number {
    return this.#log.bytes;
  }

  get loss(): LogLoss | undefined {
    return this.#log.loss;
  }

  stored(durability?: Durability): Promise<void> {
    const local = this.#log.stored(durability === 'synced' ? durability : undefined);
    if (this.#turn?.local !== local) this.#turn = { local, confirmed: this.#confirm(local) };
    return this.#turn.confirmed;
  }

  read(from: number): LogReader {
    return new ConfirmedReader(this.#repairs.read(from), this.#confirmations);
  }

  trim(before: number): void {
    this.#log.trim(Math.min(before, this.end));
    this.#held.released = Math.max(this.#held.released, Math.min(before, this.first));
  }

  async clean(from: number, isNeeded: RecordChoice): Promise<CleanedRecords | undefined> {
    return this.#log.clean?.(from, isNeeded);
  }

  append(record: LogRecord): number {
    return this.#log.append(record);
  }

  appendBatch(batch: NewBatch): number {
    return this.#log.appendBatch(batch);
  }

  ready(): Promise<void> {
    return this.#log.ready();
  }

  bytesFrom(sequence: number): number {
    return this.#log.bytesFrom(sequence);
  }

  findTime(wallMs: number): Promise<number> {
    return this.#log.findTime(wallMs);
  }

  hold(from: number): LogHold {
    return this.#log.hold(from);
  }

  cutEnd(from: number): Promise<void> {
    return this.#log.cutEnd(from);
  }

  close(): Promise<void> {
    return this.#log.close();
  }

  async #confirm(local: Promise<void>): Promise<void> {
    try {
      await local;
    } catch (error) {
      this.hasFailed ||= readField(error, 'code') === 'disk-failed';
      throw error;
    }
    if (this.#turn?.local === local) this.#turn = undefined;
    await this.#confirmations.wait(this.#log.end, 0);
  }
}

/** Holds back what it has read until that is confirmed. */
class ConfirmedReader implements LogReader {
  readonly #reader: LogReader;
  readonly #confirmations: Confirmations;
  #held: readonly LogBatch[] = [];
  #wake: (() => void) | undefined;

  constructor(reader: LogReader, confirmations: Confirmations) {
    this.#reader = reader;
    this.#confirmations = confirmations;
  }

  get position(): number {
    return this.#held[0]?.first ?? this.#reader.position;
  }

  async next(maxBytes: number): Promise<readonly LogBatch[]> {
    const confirmations = this.#confirmations;
    if (this.#held.length === 0) this.#held = await this.#reader.next(maxBytes);
    while (this.#held.length > 0 && !confirmations.isEnded) {
      const confirmed = this.#held.filter(({ next }) => next <= confirmations.next);
      this.#held = this.#held.slice(confirmed.length);
      if (confirmed.length > 0) return confirmed;
      const unlisten = confirmations.changes.add(() => this.#wake?.());
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
      unlisten();
    }
    return [];
  }

  close(): void {
    this.#held = [];
    this.#reader.close();
    this.#wake?.();
  }
}
