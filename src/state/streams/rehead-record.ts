import { RecordCursor } from '../../io/storage/machine/record-cursor.js';
import { readRecordHead } from './machine/record-head.js';
import type { RecordBatch } from '../../io/storage/log.js';
import type { NewRecord } from './stream-host.js';

/** Returns the record of a batch of one with more headers, to be stored in another stream. Its id does not go along: it belongs to the first stream. */
export function reheadRecord(batch: RecordBatch, headers: Readonly<Record<string, string>>): NewRecord {
  const cursor = new RecordCursor();
  cursor.open(batch);
  cursor.move();
  const head = readRecordHead(cursor.bytes, cursor.headersStart, cursor.valueStart);
  return {
    topic: cursor.topic,
    value: cursor.value,
    head: {
      source: head?.source ?? '',
      id: undefined,
      key: head?.key,
      edge: head?.edge,
      headers: { ...head?.headers, ...headers },
      missed: undefined,
    },
  };
}
