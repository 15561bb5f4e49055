import { encodeClosing } from './machine/closing-mark.ts';
import type { Checksum } from './machine/layout.ts';
import { PendingBatch } from './machine/pending-batch.ts';
import { WriterSegment } from './machine/writer-segment.ts';
import type { LogBatch, RecordBatch } from './log.ts';
import { SegmentLogReader } from './log-reader.ts';
import type { OpenedLog } from './open-log.ts';

export interface RewriteOptions {
  readonly id: string;
  /** First sequence to rewrite. The new segment starts there, even if there are no records. */
  readonly from: number;
  readonly checksum: Checksum;
  /** Runs `work`, which syncs a file, as soon as the data directory's limit on concurrent syncs allows it. */
  readonly sync: (work: () => Promise<void>) => Promise<void>;
}

/**
 * Copies the tail of a log to a new segment file, and syncs it. `LogStore` calls this when it opens a log after a
 * crash.
 *
 * The process that wrote these records died before it recorded them as synced. They are readable, but perhaps only from
 * the page cache. Syncing the old file is not enough: if an earlier sync had failed, another one would report success
 * and do nothing.
 *
 * A record is identified by its sequence and the generation of the log in which it was appended. The copies keep both,
 * because other nodes may already have received the records.
 */
export async function rewriteEnd(opened: OpenedLog, options: RewriteOptions): Promise<OpenedLog> {
  const { files, next, timeMs, generation } = opened;
  const { from } = options;
  const batches = await readEnd(opened, options);
  const segment = WriterSegment.create(
    { id: options.id, first: from, life: generation, createdMs: timeMs },
    options.checksum,
  );
  const bytes = [segment.takeHeader(), ...batches.map((batch) => seal(batch, segment.seed, options))];
  // The proof that a gap had been synced may have been in a batch that is now cut off. The closing mark renews it.
  // Otherwise the next recovery would truncate at that gap, and delete records that readers have seen.
  if (opened.retainsGap === true && batches.length === 0) {
    bytes.push(encodeClosing({ ...opened, generation: generation + 1 }, segment.seed, options.checksum));
  }
  segment.writeOffset = bytes.reduce((sum, part) => sum + part.length, 0);
  segment.next = next;
  // The file is created under a temporary name (`true`) and renamed after the sync, so that an incomplete copy never
  // supersedes the old file.
  const file = await files.create(segment.name, true);
  await file.write(bytes, 0);
  await options.sync(async () => {
    await file.sync();
    await files.commitDraft(segment.name);
    await files.syncDirectoryEntries();
  });
  files.add({ name: segment.name, first: from, life: generation, bytes: segment.writeOffset }, segment.seed);
  files.removeReplaced();
  return { ...opened, segment, syncedNext: next, generation: generation + 1 };
}

async function readEnd(
  { files, next }: OpenedLog,
  { from, checksum }: RewriteOptions,
): Promise<readonly RecordBatch[]> {
  const log = { first: from, end: next, files, checksum, more: () => Promise.resolve(), removeReader: () => undefined };
  const reader = new SegmentLogReader(log, from);
  const batches: LogBatch[] = [];
  while (reader.position < next) batches.push(...(await reader.next(readBytes)));
  reader.close();
  // Gaps need not be written, because each batch records its first sequence.
  return batches.filter((batch) => batch.kind === 'records');
}

function seal(batch: RecordBatch, seed: number, { from, checksum }: RewriteOptions): Uint8Array {
  const pending = PendingBatch.copy(batch, batch.timeMs, batch.term ?? 0);
  pending.first = batch.first;
  return pending.seal({ generation: batch.life, seed, synced: from }, checksum);
}

const readBytes = 0x10_0000;
