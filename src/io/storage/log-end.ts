/**
 * Two operations on the end of an on-disk log: truncating it, and marking it as cleanly closed. A log is a series of
 * files (segments) of records, which are numbered by their sequence. Truncation starts a new *generation*, which
 * distinguishes the new records from the discarded ones with the same sequences.
 */
import { closingBytes, encodeClosing } from './machine/closing-mark.ts';
import { WriterSegment } from './machine/writer-segment.ts';
import type { LogContext } from './storage-context.ts';

/**
 * The state of a log with no write in progress. `first` is its oldest sequence, and `next` the one that the next record
 * gets.
 */
export interface IdleLog {
  readonly id: string;
  readonly first: number;
  readonly next: number;
  readonly generation: number;
  readonly term: number;
  readonly timeMs: number;
  readonly segment: WriterSegment | undefined;
}

/**
 * Truncates the log by starting a new segment at `next`, which supersedes the older segments from there on. Their
 * content is not modified, so after a power failure either the new segment exists or the log is unchanged.
 */
export async function truncateLog(
  log: IdleLog,
  next: number,
  { segments, shared }: LogContext,
): Promise<WriterSegment> {
  const generation = log.generation + 1;
  const createdMs = Math.max(log.timeMs, shared.clock.wallMs());
  const segment = WriterSegment.create({ id: log.id, first: next, life: generation, createdMs }, shared.checksum);
  const header = segment.takeHeader();
  // The gate limits concurrent syncs. The segment is created under a temporary name (`true`), and renamed once it is
  // synced.
  await shared.gate.run('high', async () => {
    const file = await segments.create(segment.name, true);
    await file.write([header], 0);
    await file.sync();
    await segments.commitDraft(segment.name);
    await segments.syncDirectoryEntries();
  });
  if (log.segment !== undefined) await segments.close(log.segment.name);
  segments.add({ name: segment.name, first: next, life: generation, bytes: header.length }, segment.seed);
  segments.removeReplaced();
  return segment;
}

/**
 * Writes the closing mark, which lets the next open find the end of the log without scanning its last segment. Call it
 * only when everything is synced. The mark itself is not synced: if it is lost, that segment is scanned. Its space is
 * reserved first, so records may be appended after it while it is being written.
 */
export async function writeClosingMark(log: IdleLog, { segments, shared }: LogContext): Promise<void> {
  const { segment } = log;
  if (segment === undefined || segment.isNew || segment.isMarked) return;
  const at = segment.reserveClosingMark(closingBytes);
  try {
    const file = await segments.writable(segment.name);
    await file.write([encodeClosing(log, segment.seed, shared.checksum)], at);
    segments.grow(segment.name, at + closingBytes);
  } catch (cause) {
    shared.logger.info('the mark at the end of a log could not be written; the next opening reads its last file', {
      log: log.id,
      cause,
    });
  }
}
