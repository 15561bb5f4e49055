import type { BatchOrigin, RecordBatch } from '../log.ts';
import { batchFlags, type BatchHeader, getU64, originBytes } from './layout.ts';
import { bytesToHex } from './log-id.ts';
import { sliceRecords } from './record-cursor.ts';

/** The range of sequences that a reader requests. */
export interface RequestedRange {
  readonly from: number;
  /** Exclusive end of the range. */
  readonly limit: number;
}

/**
 * Converts a batch from a file into a `RecordBatch` that is limited to `range`, without copying its records. Returns
 * `undefined` if no record is in the range.
 */
export function readBatch(header: BatchHeader, body: Uint8Array, range: RequestedRange): RecordBatch | undefined {
  const hasOrigin = (header.flags & batchFlags.origin) !== 0;
  const records = hasOrigin ? body.subarray(originBytes) : body;
  const first = Math.max(range.from, header.first);
  const next = Math.min(range.limit, header.next);
  if (first >= next) return undefined;
  const isWhole = next - first === header.count;
  const batch = {
    kind: 'records' as const,
    first,
    next,
    count: next - first,
    life: header.generation,
    term: header.term,
    timeMs: header.timeMs,
    body: isWhole ? records : sliceRecords(records, first - header.first, next - header.first),
  };
  return hasOrigin ? { ...batch, origin: readOrigin(body, header, first, next) } : batch;
}

/**
 * Reads the origin of a batch that was copied from another log: that log's id and generation, and the sequences that
 * the records had there. The range is narrowed to match a partial batch, unless a filter has omitted records, so that
 * the sequences do not map one-to-one.
 */
function readOrigin(body: Uint8Array, header: BatchHeader, first: number, next: number): BatchOrigin {
  // Layout: log id (16 bytes), generation (4), `lost` flag (4), first sequence (8), next sequence (8).
  const view = new DataView(body.buffer, body.byteOffset, originBytes);
  const [originFirst, originNext] = [getU64(view, 24), getU64(view, 32)];
  const mapsOneToOne = originNext - originFirst === header.count;
  const origin = {
    log: bytesToHex(body, 0, 16),
    life: view.getUint32(16, true),
    first: mapsOneToOne ? originFirst + first - header.first : originFirst,
    next: mapsOneToOne ? originFirst + next - header.first : originNext,
  };
  return view.getUint32(20, true) === 1 ? { ...origin, lost: true } : origin;
}
