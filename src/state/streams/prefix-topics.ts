import { ClusterError } from '../../base/errors.ts';
import { hasRecords, RecordCursor } from '../../io/storage/machine/record-cursor.ts';
import { RecordWriter } from '../../io/storage/machine/record-writer.ts';
import type { RecordBatch } from '../../io/storage/log.ts';
import type { Transfer } from './stream-host.ts';

/**
 * Puts a prefix before the topic of each event in a chunk of transferred records. A hub calls it before it stores the
 * records of an edge whose account has a topic prefix. Records keep their sequences and times. Throws `invalid-value`
 * for a malformed batch.
 */
export function prefixTopics(transfer: Transfer, prefix: string): Transfer {
  return {
    ...transfer,
    batches: transfer.batches.map((batch) => (batch.kind === 'gap' ? batch : prefixBatch(batch, prefix))),
  };
}

function prefixBatch(batch: RecordBatch, prefix: string): RecordBatch {
  if (!hasRecords(batch.body, batch.count)) throw new ClusterError('invalid-value', 'a batch of an edge is malformed');
  const writer = new RecordWriter(batch.body.length, batch.timeMs);
  // Fills the sequences of records that were removed from the batch, so that the others keep theirs.
  const skipTo = (sequence: number): void => {
    const removed = sequence - batch.first - writer.count;
    if (removed > 0) writer.addRemoved(removed);
  };
  const cursor = new RecordCursor();
  cursor.open(batch);
  while (cursor.move()) {
    const { topic, headers, value } = cursor;
    skipTo(cursor.sequence);
    // A record without a topic reports a gap.
    writer.add({ topic: topic === '' ? '' : prefix + topic, headers, value }, cursor.timeMs);
  }
  skipTo(batch.next);
  return { ...batch, ...writer.take() };
}
