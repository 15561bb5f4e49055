import { ClusterError } from '../../../base/errors.ts';
import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import type { GapBatch, LogBatch, RecordBatch } from '../../../io/storage/log.ts';

/**
 * A part of a stream that is sent to a reader. `next` is where the reader continues. Records before it that are absent
 * were filtered out.
 */
export interface Chunk {
  readonly batches: readonly LogBatch[];
  readonly next: number;
}

const kindRecords = 1;
const kindGap = 2;
const reasons = ['removed', 'damaged'] as const satisfies readonly GapBatch['reason'][];

/** Maximum bytes of one batch in a chunk: a record of 16 MiB plus its head. */
const bodyBytesMax = 17 * 1024 * 1024;

/** Encodes a chunk for sending to another node. */
export function chunkToBytes({ batches, next }: Chunk): Uint8Array {
  const bodies = batches.reduce((sum, batch) => sum + (batch.kind === 'records' ? batch.body.length : 0), 0);
  const writer = new ByteWriter(bodies + 32 * (batches.length + 1));
  writer.varint(next);
  for (const batch of batches) {
    writer.u8(batch.kind === 'records' ? kindRecords : kindGap);
    writer.varint(batch.first);
    if (batch.kind === 'gap') {
      writer.varint(batch.next);
      writer.u8(reasons.indexOf(batch.reason));
      continue;
    }
    writer.varint(batch.count);
    // `life` identifies the opening of the log during which the batch was written.
    writer.varint(batch.life);
    writer.varint(batch.timeMs);
    writer.block(batch.body);
  }
  return writer.view();
}

/** Decodes a chunk. Throws `protocol` if it is malformed or has more than `batchesMax` batches. */
export function readChunk(bytes: Uint8Array, batchesMax = Infinity): Chunk {
  const chunk = bytesToChunk(bytes, batchesMax);
  if (chunk === undefined) throw new ClusterError('protocol', 'the other side sent a malformed part of a stream');
  return chunk;
}

/** Decodes a chunk, or returns `undefined` if it is malformed. The batch bodies are views of `bytes`. */
export function bytesToChunk(bytes: Uint8Array, batchesMax = Infinity): Chunk | undefined {
  const reader = new ByteReader(bytes);
  const next = reader.varint();
  const batches: LogBatch[] = [];
  while (reader.ok && reader.remaining > 0) {
    const kind = reader.u8();
    if (batches.length >= batchesMax) reader.fail();
    else if (kind === kindRecords) batches.push(readRecords(reader));
    else if (kind === kindGap) batches.push(readGap(reader));
    else reader.fail();
  }
  return reader.ok ? { batches, next } : undefined;
}

function readRecords(reader: ByteReader): RecordBatch {
  const first = reader.varint();
  const count = reader.varint();
  const life = reader.varint();
  const timeMs = reader.varint();
  return { kind: 'records', first, next: first + count, count, life, timeMs, body: reader.block(bodyBytesMax) };
}

function readGap(reader: ByteReader): GapBatch {
  const first = reader.varint();
  const next = reader.varint();
  const reason = reasons[reader.u8()];
  if (reason === undefined) reader.fail();
  return { kind: 'gap', first, next, reason: reason ?? 'damaged' };
}
