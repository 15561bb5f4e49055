import type { ByteWriter } from '../../../base/bytes.ts';
import type { OwnPart, OwnRow } from './own-part.ts';
import type { TableLimits } from './table-limits.ts';
import { rowOps, tableMessages, writeHead } from './table-wire.ts';

/**
 * A snapshot that is being sent. `base` is the revision at which it began, and `index` the number of its next chunk.
 */
interface Snapshot {
  readonly base: number;
  readonly rows: Iterator<[string, OwnRow]>;
  index: number;
}

/**
 * Sends this node's rows of one shared table (its *part*) to one peer (the *reader*), and tracks which revisions that
 * peer has been sent and has acknowledged. `TableMachine` has a cursor for each link and table.
 *
 * There is no send queue: when the link has credit, the next changes are read from the part itself, so a slow reader
 * costs only a few numbers. A reader that is too far behind for the part's change log gets a snapshot: all rows,
 * followed by the log since the snapshot began. Rows that changed meanwhile are sent again, so the reader ends up with
 * the current content.
 */
export class ReaderCursor {
  readonly #table: string;
  readonly #part: OwnPart;
  readonly #limits: TableLimits;
  /** The revision up to which changes have been sent. */
  #sentRevision: number;
  #ackedRevision = 0;
  #snapshot: Snapshot | undefined;

  constructor(table: string, part: OwnPart, limits: TableLimits) {
    this.#table = table;
    this.#part = part;
    this.#limits = limits;
    this.#sentRevision = part.revision;
  }

  /** The revision that the reader has acknowledged. */
  get ackedRevision(): number {
    return this.#ackedRevision;
  }

  get hasMore(): boolean {
    return this.#snapshot !== undefined || this.#sentRevision < this.#part.revision;
  }

  /** Handles the reader's request for all changes after `revision`. With `full`, a snapshot is sent in any case. */
  pull(revision: number, full: boolean): void {
    this.#snapshot = undefined;
    this.#ackedRevision = full ? 0 : Math.min(revision, this.#part.revision);
    if (full || !this.#part.canReplayFrom(revision)) this.#beginSnapshot();
    else this.#sentRevision = revision;
  }

  /** Records the reader's acknowledgement of a revision. Returns false if it is not new, or is ahead of the part. */
  acknowledge(revision: number): boolean {
    if (revision <= this.#ackedRevision || revision > this.#part.revision) return false;
    this.#ackedRevision = revision;
    return true;
  }

  /** Writes the next chunk in the link's wire version. Only call it when `hasMore` is true. */
  write(writer: ByteWriter, version: number): void {
    if (this.#snapshot === undefined && !this.#part.canReplayFrom(this.#sentRevision)) this.#beginSnapshot();
    if (this.#snapshot === undefined) this.#writeChanges(writer, version);
    else this.#writeSnapshot(writer, version, this.#snapshot);
  }

  #beginSnapshot(): void {
    this.#snapshot = { base: this.#part.revision, rows: this.#part.rows.entries(), index: 0 };
  }

  #writeChanges(writer: ByteWriter, version: number): void {
    const latestRevision = this.#part.revision;
    writeHead(writer, version, tableMessages.changes, this.#table);
    writer.varint(this.#sentRevision);
    // The last revision precedes the rows in the message, so `#findChunkEndRevision` must first work out how many rows
    // fit.
    const end = this.#findChunkEndRevision(latestRevision);
    writer.varint(end);
    for (let revision = this.#sentRevision + 1; revision <= end; revision += 1) {
      const key = this.#part.findKeyAt(revision);
      if (key === undefined) continue;
      const row = this.#part.rows.get(key);
      if (row === undefined) {
        writer.u8(rowOps.remove);
        writer.text(key);
      } else if (row.revision === revision) {
        writer.u8(rowOps.set);
        writer.text(key);
        writer.block(row.value);
      }
    }
    this.#sentRevision = end;
  }

  /** The last revision whose rows fit into the chunk; at least one revision is sent. */
  #findChunkEndRevision(latestRevision: number): number {
    let bytes = 0;
    for (let revision = this.#sentRevision + 1; revision <= latestRevision; revision += 1) {
      const key = this.#part.findKeyAt(revision) ?? '';
      const row = this.#part.rows.get(key);
      // A row that has changed again is skipped. It still counts 4 bytes, because its lookup takes time. 8 bytes
      // estimate the framing of a row that is sent.
      bytes += key.length + (row?.revision === revision ? row.value.length + 8 : 4);
      if (bytes >= this.#limits.chunkBytes) return revision;
    }
    return latestRevision;
  }

  #writeSnapshot(writer: ByteWriter, version: number, snapshot: Snapshot): void {
    writeHead(writer, version, tableMessages.snapshot, this.#table);
    writer.varint(snapshot.base);
    writer.varint(snapshot.index);
    // Reserve the flag that marks the last chunk. It is set to 1 below if the rows run out.
    const lastFlagOffset = writer.length;
    writer.u16(0);
    snapshot.index += 1;
    while (writer.length < this.#limits.chunkBytes) {
      const next = snapshot.rows.next();
      if (next.done === true) {
        writer.patchU16(lastFlagOffset, 1);
        this.#snapshot = undefined;
        this.#sentRevision = snapshot.base;
        return;
      }
      const [key, row] = next.value;
      writer.text(key);
      writer.block(row.value);
    }
  }
}
