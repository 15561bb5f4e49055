import type { LogBatch } from '../../../io/storage/log.ts';
import { RecordCursor } from '../../../io/storage/machine/record-cursor.ts';
import { readRecordHead } from '../machine/record-head.ts';

/**
 * Headers that mark a gap record as _held_: acknowledgements were held back during the gap. A stream writes a gap
 * record for a period in which it could not record events. Device reports are not acknowledged until
 * the stream has them, so the devices resend them, and no acknowledged event is missing. The history feature uses the
 * mark to distinguish such a gap from a loss.
 */
export const heldGapHeaders = { acknowledgements: 'held' } as const;

/** Returns the sequences of the gaps in a batch that have `heldGapHeaders`. */
export function findHeldGaps(batch: LogBatch): ReadonlySet<number> {
  const held = new Set<number>();
  if (batch.kind === 'gap') return held;
  const cursor = new RecordCursor();
  cursor.open(batch);
  while (cursor.move()) {
    // Only gap records have an empty topic.
    if (cursor.topic !== '') continue;
    const head = readRecordHead(cursor.bytes, cursor.headersStart, cursor.valueStart);
    if (head?.headers['acknowledgements'] === heldGapHeaders.acknowledgements) held.add(cursor.sequence);
  }
  return held;
}
