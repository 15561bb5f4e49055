import type { Log, RecordBatch } from '../../../io/storage/log.js';

/** Bytes that a scan takes from the disk at once. */
const scanBytes = 1024 * 1024;

/** Passes all batches that a log has now, from a sequence on, to `see`. */
export async function scanLog(
  log: Pick<Log, 'end' | 'read'>,
  from: number,
  see: (batch: RecordBatch) => void,
): Promise<void> {
  const { end } = log;
  const reader = log.read(from);
  try {
    while (reader.position < end) {
      const batches = await reader.next(scanBytes);
      if (batches.length === 0) return;
      for (const batch of batches) if (batch.kind === 'records') see(batch);
    }
  } finally {
    reader.close();
  }
}
