import { BoundedMap } from '../../core/collections/bounded-map.js';
import { RecordCursor } from '../../io/storage/machine/record-cursor.js';
import { readRecordHead } from './machine/record-head.js';
import type { Log } from '../../io/storage/log.js';
import { scanLog } from './reading/log-scan.js';

/** Ids that a stream remembers. A record whose id came before this number of others is stored again. */
export const idsMax = 100_000;

/**
 * What a stream must know of its records to answer `append` with an id or with `expect`. It is read from the log when it is first needed, so
 * other streams do not pay for it. Records that are appended meanwhile are added by `add`.
 */
export interface StreamIndex {
  /** Resolves when the index is complete. */
  readonly ready: Promise<void>;
  add(record: IndexedRecord): void;
}

/** The part of a record that indexes use. */
export interface IndexedRecord {
  readonly topic: string;
  readonly id: string | undefined;
  readonly sequence: number;
}

/** The ids of the newest records. */
export class RecentIds implements StreamIndex {
  readonly ready: Promise<void>;
  readonly #sequences = new BoundedMap<string, number>(idsMax);

  constructor(log: Log) {
    this.ready = readStored(log, (stored) => Math.max(log.first, stored - idsMax), this);
  }

  find(id: string): number | undefined {
    return this.#sequences.get(id);
  }

  add({ id, sequence }: IndexedRecord): void {
    if (id !== undefined && !this.#sequences.has(id)) this.#sequences.set(id, sequence);
  }
}

/** The newest record of each topic. */
export class TopicHeads implements StreamIndex {
  readonly ready: Promise<void>;
  readonly #sequences = new Map<string, number>();

  constructor(log: Log) {
    this.ready = readStored(log, () => log.first, this);
  }

  /** 0 without a record. */
  get(topic: string): number {
    return this.#sequences.get(topic) ?? 0;
  }

  add({ topic, sequence }: IndexedRecord): void {
    if (this.get(topic) < sequence) this.#sequences.set(topic, sequence);
  }
}

/** Passes the records that a log has to an index. `from` gets the end of the log. */
export async function readStored(
  log: Log,
  from: (stored: number) => number,
  index: Pick<StreamIndex, 'add'>,
): Promise<void> {
  // What was appended before the index existed can be read once it is stored.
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
