/**
 * Splits the record batches of a log into smaller ones without copying. A _slice_ is the group of records that a reader
 * decodes in one step, so its size bounds the heap that the decoded events take.
 */
import type { LogBatch, RecordBatch } from '../../../io/storage/log.ts';
import { RecordCursor } from '../../../io/storage/machine/record-cursor.ts';

/**
 * Maximum stored bytes that a reader decodes in one step, unless a single record is larger. Decoded values can take 300
 * times their stored size.
 */
export const sliceBytesMax = 32_768;

/** Regroups batches, in order, into slices of at most `sliceBytesMax`, each of which a reader decodes in one step. */
export function* batchesToSlices(batches: readonly LogBatch[]): Generator<readonly LogBatch[], undefined> {
  let slice: LogBatch[] = [];
  let bytes = 0;
  for (const batch of batches) {
    for (const part of batch.kind === 'gap' ? [batch] : cutBatch(batch, sliceBytesMax)) {
      const size = part.kind === 'gap' ? 0 : part.body.length;
      if (bytes > 0 && bytes + size > sliceBytesMax) {
        yield slice;
        slice = [];
        bytes = 0;
      }
      slice.push(part);
      bytes += size;
    }
  }
  if (slice.length > 0) yield slice;
  return undefined;
}

/** The stored bytes of the records in these batches. */
export function countBytes(slice: readonly LogBatch[]): number {
  return slice.reduce((sum, batch) => sum + (batch.kind === 'gap' ? 0 : batch.body.length), 0);
}

/**
 * Splits a batch without copying, into parts of at most `countMax` records and `bytesMax` bytes. A part is larger only
 * if it has a single record. The placeholders of removed records do not count towards the size.
 */
export function cutBatch(batch: RecordBatch, bytesMax: number, countMax = Infinity): readonly RecordBatch[] {
  return batch.body.length <= bytesMax && batch.count <= countMax ? [batch] : [...eachPart(batch, bytesMax, countMax)];
}

/**
 * Yields the slices, but splits each into single records if `isTight` is true when it is reached, which means that the
 * node's readers already hold too many decoded events.
 */
export function* toSmallerSlices(
  slices: Iterable<readonly LogBatch[]>,
  capacity: { readonly isTight: boolean },
): Generator<readonly LogBatch[], undefined> {
  for (const slice of slices) {
    if (!capacity.isTight) {
      yield slice;
      continue;
    }
    for (const batch of slice) {
      for (const part of batch.kind === 'gap' ? [batch] : eachPart(batch, Infinity, 1)) yield [part];
    }
  }
  return undefined;
}

function* eachPart(batch: RecordBatch, bytesMax: number, countMax: number): Generator<RecordBatch> {
  const { body, life, timeMs } = batch;
  // The current part: its byte offset in `body`, its first sequence, and its number of records.
  let [start, first, count] = [0, batch.first, 0];
  const finishPart = (end: number, next: number): RecordBatch => {
    const part = {
      kind: 'records',
      first,
      next,
      count: next - first,
      life,
      timeMs,
      body: body.subarray(start, end),
    } as const;
    [start, first, count] = [end, next, 0];
    return part;
  };
  const cursor = new RecordCursor();
  cursor.open(batch);
  for (let end = 0, next = first; cursor.move(); end = cursor.valueEnd, next = cursor.sequence + 1) {
    if (end > start && (cursor.valueEnd - start > bytesMax || count === countMax)) yield finishPart(end, next);
    count += 1;
  }
  yield start === 0 ? batch : finishPart(body.length, batch.next);
}
