import { RecordCursor } from '../../io/storage/machine/record-cursor.ts';
import type { Log } from '../../io/storage/log.ts';

/** Returns the time of the first record at or after the sequence `from`; `undefined` if there is none. */
export async function findRecordTime(log: Log, from: number): Promise<number | undefined> {
  const reader = log.read(from);
  try {
    while (reader.position < log.end) {
      const batches = await reader.next(1);
      // The log was closed.
      if (batches.length === 0) return undefined;
      for (const batch of batches) {
        if (batch.kind === 'gap') continue;
        const cursor = new RecordCursor();
        cursor.open(batch);
        if (cursor.move()) return cursor.timeMs;
      }
    }
    return undefined;
  } finally {
    reader.close();
  }
}

/** The time of the newest record of a log. */
export async function findLastTime(log: Log): Promise<number | undefined> {
  return log.end === log.first ? undefined : findRecordTime(log, log.end - 1);
}
