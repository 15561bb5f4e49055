import { RecordCursor } from '../../io/storage/machine/record-cursor.ts';
import { readRecordHead } from './machine/record-head.ts';
import type { Log } from '../../io/storage/log.ts';
import { scanLog } from './reading/log-scan.ts';
import { type IndexOwner, IndexTable } from './capacity/index-table.ts';
import { shortenKey } from '../../io/nodejs/shorten-key.ts';

/**
 * Size of the deduplication window, if the heap has capacity. A duplicate that arrives after this many other ids is
 * stored again.
 */
export const idsMax = 100_000;

/**
 * An in-memory index of a stream's records on its leader. An `append` with an id needs one to detect a duplicate, and
 * an `append` with `expect` needs one to find the newest record of its topic. It is built from the log on first use, so
 * other streams do not pay for it. Records that are appended meanwhile are added by `add`.
 */
export interface StreamIndex {
  /** Resolves when the index is complete. */
  readonly ready: Promise<void>;
  add(record: IndexedRecord): void;
  /** Releases the index's share of the heap budget. */
  release(): void;
}

/** The part of a record that indexes use. */
export interface IndexedRecord {
  readonly topic: string;
  readonly id: string | undefined;
  readonly sequence: number;
}

/** Maps the ids of the newest records to their sequences, so that a retried append is not stored twice. */
export class RecentIds implements StreamIndex {
  readonly ready: Promise<void>;
  readonly #sequences: IndexTable<number>;

  constructor(log: Log, owner: IndexOwner) {
    this.#sequences = new IndexTable(owner, { kind: 'ids', sizeMax: idsMax, onEvicted: () => true });
    this.ready = readStored(log, (end) => Math.max(log.first, end - idsMax), this);
  }

  find(id: string): number | undefined {
    return this.#sequences.get(shortenKey(id));
  }

  add({ id, sequence }: IndexedRecord): void {
    if (id === undefined) return;
    const key = shortenKey(id);
    if (this.#sequences.get(key) === undefined) this.#sequences.add(key, sequence);
  }

  release(): void {
    this.#sequences.release();
  }
}

/**
 * Adds the stored records of a log to an index. `from` receives the end of the log, and returns the first sequence to
 * read.
 */
export async function readStored(
  log: Log,
  from: (end: number) => number,
  index: Pick<StreamIndex, 'add'>,
): Promise<void> {
  // Records that were appended before the index existed become readable only once they are stored.
  await log.stored();
  const cursor = new RecordCursor();
  await scanLog(log, from(log.end), (batch) => {
    cursor.open(batch);
    while (cursor.move()) {
      const head = readRecordHead(cursor.bytes, cursor.headersStart, cursor.valueStart);
      index.add({ topic: cursor.topic, id: head?.id, sequence: cursor.sequence });
    }
  });
}
