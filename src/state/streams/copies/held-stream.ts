import { emptyBytes } from '../../../core/bytes.js';
import { ClusterError } from '../../../core/errors.js';
import { bytesToText, textToBytes } from '../../../core/text.js';
import { RecordWriter } from '../../../io/storage/machine/record-writer.js';
import type { Term, TermHistory } from '../machine/term-history.js';
import type { GapBatch, Log, LogHold, NewBatch } from '../../../io/storage/log.js';
import type { StateChange } from '../../../io/storage/state-store.js';
import { logName, toLogOptions } from '../definition.js';
import { StreamHome } from '../stream-home.js';
import { readStreamState } from './confirmed-state.js';
import type { CopyParts } from './copy-context.js';
import type { CopyUpdate, StreamFacts } from './copy-peer.js';

/** The table with a `HeldRow` for each stream; see docs/reference/formats.md. */
export const heldTable = 'stream copies';

/** What a node stores about a stream with copies. */
export interface HeldRow extends StreamFacts {
  readonly format: 1;
  /** Random. A node that lost its disk comes back with its old name, but as another holder. */
  readonly holder: string;
  readonly terms: readonly Term[];
}

/** Throws `incompatible` for the row of a newer release. */
export function bytesToHeldRow(stream: string, bytes: Uint8Array): HeldRow {
  const row: unknown = JSON.parse(bytesToText(bytes));
  if (isHeldRow(row)) return row;
  throw new ClusterError('incompatible', `a newer release wrote stream ${stream} in this data folder: update scalebus`);
}

function isHeldRow(row: unknown): row is HeldRow {
  return typeof row === 'object' && row !== null && 'format' in row && row.format === 1;
}

/** The records, terms and positions of a stream with copies, on the disk of this node. */
export class HeldStream {
  readonly #parts: CopyParts;
  #row: HeldRow;
  #log: Log | undefined;
  #hold: LogHold | undefined;
  #writer: StreamHome | undefined;

  constructor(row: HeldRow, parts: CopyParts) {
    this.#row = row;
    this.#parts = parts;
  }

  get row(): HeldRow {
    return this.#row;
  }

  /** Throws `unavailable` while it is closed. */
  get log(): Log {
    if (this.#log !== undefined) return this.#log;
    throw new ClusterError('unavailable', `stream ${this.#row.stream} is not open on node ${this.#parts.self}`);
  }

  get history(): TermHistory {
    return { terms: this.#row.terms, next: this.log.next };
  }

  async open(): Promise<void> {
    if (this.#log !== undefined) return;
    const { stream, definition } = this.#row;
    const options = toLogOptions(definition);
    this.#log = await this.#parts.logs.open(logName(stream), options);
    // The home decides what is deleted. Only old records of a topic are deleted by each node itself.
    if (definition.retention?.eventsPerTopic === undefined) this.#hold = this.#log.hold(this.#log.first);
  }

  /** Retention may delete the records before this one. */
  keepFrom(sequence: number): void {
    this.#hold?.move(sequence);
  }

  async close(): Promise<void> {
    const log = this.#log;
    this.#log = undefined;
    this.#hold = undefined;
    this.#writer = undefined;
    await log?.close();
  }

  /** Ends all readers, holds and cleaners, and syncs the log. */
  async reopen(): Promise<void> {
    await this.close();
    await this.open();
  }

  /** Stores a change of the row, together with other changes. */
  async save(change: Partial<HeldRow>, others: readonly StateChange[] = []): Promise<void> {
    const row = { ...this.#row, ...change };
    const { store } = this.#parts;
    store.write([...others, { table: heldTable, key: row.stream, value: textToBytes(JSON.stringify(row)) }]);
    this.#row = row;
    await store.stored();
  }

  /** See `Log.cutEnd`. */
  async cut(from: number): Promise<void> {
    await this.reopen();
    await this.log.cutEnd(from);
  }

  /** Stores an update of the home. With `isFirst`, its state replaces the one here. */
  async apply({ first, batches, changes, terms }: CopyUpdate, isFirst: boolean): Promise<void> {
    const { store, logger } = this.#parts;
    const { stream, definition } = this.#row;
    // Terms are safe before their records come, or these would count as records of the term before.
    if (terms !== undefined) await this.save({ terms }, isFirst ? [...this.#stateDeletions(), ...changes] : changes);
    else if (changes.length > 0) store.write(changes);
    for (const batch of batches) {
      if (batch.first !== this.log.next) {
        throw new ClusterError('conflict', `the copy of stream ${stream} ends at ${this.log.next}, not ${batch.first}`);
      }
      if (batch.kind === 'gap' && batch.reason === 'removed') await this.cut(batch.next);
      else {
        this.#writer ??= new StreamHome(stream, definition, this.log, logger);
        this.#writer.writeBatch(batch.kind === 'gap' ? gapToBatch(batch) : batch);
      }
    }
    await Promise.all([this.log.stored(), changes.length > 0 ? store.stored() : undefined]);
    this.keepFrom(first);
    if (first > this.log.first) this.log.trim(first);
  }

  async delete(): Promise<void> {
    const { logs, store } = this.#parts;
    const { stream } = this.#row;
    await this.close();
    await logs.remove(logName(stream));
    store.write([...this.#stateDeletions(), { table: heldTable, key: stream }]);
    await store.stored();
  }

  #stateDeletions(): readonly StateChange[] {
    return readStreamState(this.#parts.store, this.#row.stream).map(({ table, key }) => ({ table, key }));
  }
}

/** Keeps the sequences of records that the home lost. Readers report the record without a head as damage. */
function gapToBatch({ first, next }: GapBatch): NewBatch {
  const writer = new RecordWriter();
  writer.add({ topic: '', value: emptyBytes }, 0);
  if (next - first > 1) writer.addRemoved(next - first - 1);
  return writer.take();
}
