/**
 * Supports the read option `after`, with which a reader resumes after the last event that it got. If the stream had two
 * leaders in a network partition, merging their logs may have given that sequence to another record. The event's time
 * reveals this, and the reader then gets a gap instead of silently skipping records.
 */
import { RecordCursor } from '../../../io/storage/machine/record-cursor.ts';
import type { StreamHost } from '../stream-host.ts';
import type { LastEvent, StreamGap } from './read-options.ts';

/**
 * Returns a `merged` gap if the reader's last event is no longer at its sequence. It is unknown where the two logs
 * diverged, so the gap begins at 1. A deleted or corrupt record proves nothing, and yields no gap.
 */
export async function findMergeGap(host: StreamHost, stream: string, last: LastEvent): Promise<StreamGap | undefined> {
  const { sequence, timeMs } = last;
  const source = await host.read({ stream, from: { kind: 'sequence', sequence }, patterns: undefined, untilNow: true });
  const chunk = await source.next().finally(() => source.close());
  const gap = { from: 1, to: sequence + 1, reason: 'merged' } as const;
  // The log ends before that sequence, so it cannot be the log that the reader was reading.
  if (chunk === undefined) return gap;
  const [batch] = chunk.batches;
  if (batch?.kind !== 'records') return undefined;
  const cursor = new RecordCursor();
  cursor.open(batch);
  return cursor.move() && cursor.sequence === sequence && cursor.timeMs !== timeMs ? gap : undefined;
}
