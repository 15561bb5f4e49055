import type { LogBatch } from '../../io/storage/log.ts';

/** Counts what happened to the records of one stream since its leader opened it. */
export class StreamCounts {
  /** Records delivered to readers. */
  read = 0;
  /** Records that readers and consumers did not get, because the disk lost them or they were deleted first. */
  missed = 0;
  /** Gap records written, each for a period in which events are missing. */
  gaps = 0;

  addRead(batches: readonly LogBatch[]): void {
    for (const batch of batches) {
      if (batch.kind === 'records') this.read += batch.count;
      else this.missed += batch.next - batch.first;
    }
  }
}
