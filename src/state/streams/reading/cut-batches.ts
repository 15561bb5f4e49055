import type { LogBatch, RecordBatch } from '../../../io/storage/log.js';
import { RecordCursor } from '../../../io/storage/machine/record-cursor.js';

/** Values can take 300 times their bytes once they are decoded, so a reader decodes no more than this at once, or one larger record. */
const pieceBytes = 32_768;

/** Yields the batches in their order, in pieces that a reader decodes at once. */
export function* batchesToPieces(batches: readonly LogBatch[]): Generator<readonly LogBatch[], undefined> {
  let piece: LogBatch[] = [];
  let bytes = 0;
  for (const batch of batches) {
    for (const part of batch.kind === 'gap' ? [batch] : cutBatch(batch, pieceBytes)) {
      const size = part.kind === 'gap' ? 0 : part.body.length;
      if (bytes > 0 && bytes + size > pieceBytes) {
        yield piece;
        piece = [];
        bytes = 0;
      }
      piece.push(part);
      bytes += size;
    }
  }
  if (piece.length > 0) yield piece;
  return undefined;
}

/** Cuts a batch without a copy. Only a part with a single record has more than `bytesMax`, if marks of removed records are not counted. */
export function cutBatch(batch: RecordBatch, bytesMax: number): readonly RecordBatch[] {
  const { body, life, timeMs } = batch;
  if (body.length <= bytesMax) return [batch];
  const parts: RecordBatch[] = [];
  let [start, first] = [0, batch.first];
  const endPart = (end: number, next: number): void => {
    parts.push({ kind: 'records', first, next, count: next - first, life, timeMs, body: body.subarray(start, end) });
    [start, first] = [end, next];
  };
  const cursor = new RecordCursor();
  cursor.open(batch);
  for (let end = 0, next = first; cursor.move(); end = cursor.valueEnd, next = cursor.sequence + 1) {
    if (end > start && cursor.valueEnd - start > bytesMax) endPart(end, next);
  }
  if (parts.length === 0) return [batch];
  endPart(body.length, batch.next);
  return parts;
}
