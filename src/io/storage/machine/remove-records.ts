import type { RecordBatch } from '../log.ts';
import { joinBytes, RecordCursor, removedRecords } from './record-cursor.ts';

/** Returns true if a record must be retained. */
export type RecordFilter = (topic: string, sequence: number) => boolean;

/** A batch body in which marks have replaced the removed records, with the counts of retained and removed records. */
export interface RemainingRecords {
  readonly body: Uint8Array;
  readonly kept: number;
  readonly removed: number;
}

const cursor = new RecordCursor();

/**
 * Removes the records that are no longer needed from a batch, when a log is compacted. Each run of removed records is
 * replaced by a mark that stores only their number, so the others keep their sequences. Records that had been removed
 * earlier are in neither count.
 */
export function removeRecords(batch: RecordBatch, isNeeded: RecordFilter): RemainingRecords {
  const parts: Uint8Array[] = [];
  let [kept, removed] = [0, 0];
  // Byte range of the current run of consecutive retained records.
  let [runStart, runEnd] = [0, 0];
  let expected = batch.first;
  cursor.open(batch);
  while (cursor.move()) {
    const { sequence, recordStart, valueEnd } = cursor;
    if (!isNeeded(cursor.topic, sequence)) {
      removed += 1;
      continue;
    }
    if (sequence > expected || kept === 0) {
      parts.push(batch.body.subarray(runStart, runEnd), removedRecords(sequence - expected));
      runStart = recordStart;
    }
    kept += 1;
    runEnd = valueEnd;
    expected = sequence + 1;
  }
  parts.push(batch.body.subarray(runStart, runEnd), removedRecords(batch.next - expected));
  return { body: joinBytes(parts), kept, removed };
}
