import { emptyBytes } from '../../base/bytes.ts';
import type { RecordBatch } from '../../io/storage/log.ts';
import { RecordCursor } from '../../io/storage/machine/record-cursor.ts';
import { readRecordHead } from './machine/record-head.ts';
import type { NewRecord } from './stream-host.ts';

/** Creates the gap record that stands for `count` records of the log `logId` that will never arrive. */
export function createLostMarker(logId: string, count: number, nowMs: number): NewRecord {
  const headers = { 'lost-records': `${count}`, 'lost-log': logId };
  const missed = { sinceMs: nowMs, untilMs: nowMs };
  const head = { source: '', headers, id: undefined, key: undefined, edge: undefined, missed };
  return { topic: '', head, value: emptyBytes };
}

/** True if the batch has a marker for lost records of the log `logId`. */
export function hasLostMarker(batch: RecordBatch, logId: string): boolean {
  const cursor = new RecordCursor();
  cursor.open(batch);
  while (cursor.move()) {
    // A marker has no value, so the heads of other records need not be decoded.
    if (cursor.valueStart < cursor.valueEnd || cursor.headersStart === cursor.valueStart) continue;
    const head = readRecordHead(cursor.bytes, cursor.headersStart, cursor.valueStart);
    if (head?.missed !== undefined && head.headers['lost-log'] === logId) return true;
  }
  return false;
}
