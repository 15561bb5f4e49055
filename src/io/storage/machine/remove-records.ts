import type { RecordBatch } from '../log.js';
import { joinBytes, RecordCursor, removedRecords } from './record-cursor.js';

/** Says whether a record must stay. */
export type RecordChoice = (topic: string, sequence: number) => boolean;

/** The records of a batch that stay, with marks for those that do not. */
export interface RemainingRecords {
  readonly body: Uint8Array;
  readonly kept: number;
  readonly removed: number;
}

const cursor = new RecordCursor();

/** Takes records out of a batch. The others keep their sequences. Records that were removed before are in no number of the result. */
export function removeRecords(batch: RecordBatch, isNeeded: RecordChoice): RemainingRecords {
  const parts: Uint8Array[] = [];
  let [kept, removed] = [0, 0];
  // The row of needed records that ends with the last one.
  let [rowStart, rowEnd] = [0, 0];
  let expected = batch.first;
  cursor.open(batch);
  while (cursor.move()) {
    const { sequence, recordStart, valueEnd } = cursor;
    if (!isNeeded(cursor.topic, sequence)) {
      removed += 1;
      continue;
    }
    if (sequence > expected || kept === 0) {
      parts.push(batch.body.subarray(rowStart, rowEnd), removedRecords(sequence - expected));
      rowStart = recordStart;
    }
    kept += 1;
    rowEnd = valueEnd;
    expected = sequence + 1;
  }
  parts.push(batch.body.subarray(rowStart, rowEnd), removedRecords(batch.next - expected));
  return { body: joinBytes(parts), kept, removed };
}
