import type { RecordFilter } from './machine/remove-records.ts';
import { SegmentRewriter } from './machine/segment-rewriter.ts';
import type { OpenFile } from './files.ts';
import type { CleanedRecords } from './log.ts';
import { SegmentLogReader } from './log-reader.ts';
import type { Segment } from './segment-files.ts';
import type { LogContext } from './storage-context.ts';

/** Bytes that are read and filtered in one step: a few milliseconds of work. */
const stepBytes = 0x4_0000;
/** Maximum number of segments that are merged into one. */
const mergedSegmentsMax = 64;

/** The operations of the log that its cleaner needs. */
export interface CleanerHost {
  readonly isClosing: () => boolean;
  /** Syncs everything that was appended so far. */
  readonly syncAll: () => Promise<void>;
}

/** A temporary file that is being written, and that will replace one or more consecutive segments. */
interface Replacement {
  readonly file: OpenFile;
  readonly rewriter: SegmentRewriter;
  readonly replacedSegments: Segment[];
  writeOffset: number;
}

/**
 * Compacts a log to reclaim the disk space of records that are no longer needed, as decided by the caller's filter. A
 * log is a series of files (segments) of records, which are numbered by their sequence. The cleaner copies the needed
 * records of complete segments into a new file, merging small segments, and then swaps that file in. It works in short
 * steps, so appends and reads continue meanwhile.
 */
export class LogCleaner {
  readonly #log: LogContext;
  readonly #host: CleanerHost;

  constructor(log: LogContext, host: CleanerHost) {
    this.#log = log;
    this.#host = host;
  }

  /**
   * Compacts the segment that contains the sequence `from`, together with small segments after it. Only records before
   * `limit` may be removed. Resolves with `undefined` if that segment is still being written or reaches beyond `limit`,
   * or if the copy was interrupted.
   */
  async clean(from: number, limit: number, isNeeded: RecordFilter): Promise<CleanedRecords | undefined> {
    const { segments } = this.#log;
    const first = segments.all.find((segment) => segments.endOf(segment) > from);
    if (first === undefined || !this.#isComplete(first, limit)) return undefined;
    const next = segments.endOf(first);
    const head = await segments.readHeader(first);
    // A segment without a valid header is unreadable, so skip it.
    if (head.kind !== 'good') return { next, kept: 0, removed: 0 };
    const rewriter = new SegmentRewriter(head.header, isNeeded, this.#log.shared.checksum);
    const replacement = {
      file: await segments.createReplacement(rewriter.name),
      rewriter,
      replacedSegments: [first],
      writeOffset: 0,
    };
    let isReplaced = false;
    try {
      await this.#write(replacement, [rewriter.begin()]);
      const end = await this.#copy(replacement, limit);
      if (end === undefined) return undefined;
      await this.#write(replacement, rewriter.finish());
      const { kept, removed } = rewriter;
      if (removed > 0 || replacement.replacedSegments.length > 1) {
        // Sync the log first. A record may have been removed because a newer one supersedes it, and if that one is not
        // durable yet, a power failure would lose both.
        await this.#host.syncAll();
        // The gate limits how many syncs the logs of a node run concurrently.
        await this.#log.shared.gate.run('normal', () => replacement.file.sync());
        isReplaced = await segments.replace(replacement.replacedSegments, replacement.writeOffset);
      }
      return { next: end, kept, removed };
    } finally {
      await replacement.file.close();
      if (!isReplaced) await segments.removeReplacement(rewriter.name);
    }
  }

  /** True if all records of the segment are before `limit`, and it is no longer being written. */
  #isComplete(segment: Segment | undefined, limit: number): segment is Segment {
    const { segments } = this.#log;
    return segment !== undefined && segments.endOf(segment) <= limit && !segments.isOpen(segment.name);
  }

  /**
   * Copies the needed records into the replacement. While the replacement is smaller than half a segment, it takes in
   * the next segment too. Returns the sequence after the copied range, or `undefined` if the log was closed or deleted
   * the records meanwhile.
   */
  async #copy(replacement: Replacement, limit: number): Promise<number | undefined> {
    const { segments, shared } = this.#log;
    const { replacedSegments, rewriter } = replacement;
    const [first] = replacedSegments;
    let end = first === undefined ? 0 : segments.endOf(first);
    // A view of the log that ends at `end`. The reader never waits for new records and is not registered with the log,
    // so the two callbacks do nothing.
    const source = {
      get first(): number {
        return segments.all[0]?.first ?? end;
      },
      get end(): number {
        return end;
      },
      files: segments,
      checksum: shared.checksum,
      more: () => Promise.resolve(),
      removeReader: () => undefined,
    };
    const reader = new SegmentLogReader(source, first?.first ?? 0);
    try {
      while (reader.position < end) {
        for (const batch of await reader.next(stepBytes)) {
          if (batch.kind === 'records') await this.#write(replacement, rewriter.add(batch));
          else if (batch.reason === 'removed') return undefined;
        }
        if (this.#host.isClosing()) return undefined;
        const next = segments.find(end);
        const hasRoom =
          replacement.writeOffset < this.#log.options.segmentBytes / 2 && replacedSegments.length < mergedSegmentsMax;
        if (reader.position < end || !hasRoom || !this.#isComplete(next, limit)) continue;
        replacedSegments.push(next);
        end = segments.endOf(next);
      }
      return end;
    } finally {
      reader.close();
    }
  }

  async #write(replacement: Replacement, parts: readonly Uint8Array[]): Promise<void> {
    if (parts.length === 0) return;
    await replacement.file.write(parts, replacement.writeOffset);
    for (const { length } of parts) replacement.writeOffset += length;
  }
}
