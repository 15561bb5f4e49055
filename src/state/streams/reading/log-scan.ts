import type { GapBatch, Log, RecordBatch } from '../../../io/storage/log.ts';

/** Maximum bytes of one read during a scan. */
const scanBytes = 1024 * 1024;

/** Calls `visit` for each batch of records from `from` to the current end of the log, and `onGap` for each gap. */
export async function scanLog(
  log: Pick<Log, 'end' | 'read'>,
  from: number,
  visit: (batch: RecordBatch) => void,
  onGap?: (gap: GapBatch) => void,
): Promise<void> {
  const { end } = log;
  const reader = log.read(from);
  try {
    while (reader.position < end) {
      const batches = await reader.next(scanBytes);
      if (batches.length === 0) return;
      for (const batch of batches) {
        if (batch.kind === 'records') visit(batch);
        else onGap?.(batch);
      }
    }
  } finally {
    reader.close();
  }
}
