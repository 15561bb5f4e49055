import { must } from '../../base/assert.ts';
import { ClusterError, readField } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import { type Checksum, readSegmentHeader, type SegmentHeaderRead, segmentStart } from './machine/layout.ts';
import { RecentBytes } from './machine/recent-bytes.ts';
import { SeekIndex } from './machine/seek-index.ts';
import { type SegmentFile, segmentName } from './machine/segments.ts';
import type { Files, OpenFile } from './files.ts';
import type { StartMarker } from './start-marker.ts';
import { readWindow } from './read-window.ts';

/**
 * A segment of an open log: one file with consecutive records. Its name consists of the sequence of its first record
 * and its generation, a number that grows whenever the log is opened, is truncated or recovers from a disk error. A
 * file of a later generation supersedes older files from its first sequence on.
 */
export interface Segment extends SegmentFile {
  bytes: number;
  /** The parsed header, read on first use. */
  head: SegmentHeaderRead | undefined;
  /** Sparse index from sequences to file offsets, built while the segment is read. */
  index: SeekIndex | undefined;
  /**
   * The sequence after the last record, saved when compaction replaces this segment. Readers that have the old file
   * open continue with it, and its end can then no longer be derived from the list of segments.
   */
  endedAt: number | undefined;
  /** True while the file has its temporary name. */
  isDraft: boolean;
  /**
   * The checksum of the segment header that this process wrote or first read. It is called the seed, because the
   * checksums of the batch headers start from it. A file with a different seed is not this segment.
   */
  seed: number | undefined;
  /** True if the file was deleted or replaced externally. */
  isMissing: boolean;
  /** True until the first sync of a new file. Until then, a power failure can lose its directory entry and header. */
  lacksSync: boolean;
}

/** Suffix of a draft: a temporary file that is renamed once it is complete. */
export const draftSuffix = '.new';

/** The directory of a log, and the means to access it. */
export interface LogDirectory {
  readonly folder: string;
  readonly files: Files;
  readonly logger: Logger;
  readonly checksum: Checksum;
}

/**
 * Manages the segment files of one log: their list, the handles that are open for writing, and their creation,
 * replacement and deletion. The log's writer, readers, cleaner and retention share it.
 *
 * Invariants:
 * - `#segments` is sorted by `first`. Each segment ends where the next begins, even if its file holds later records.
 * - A file that supersedes existing records is written as a draft, and is renamed only after it is synced. The
 *   superseded files are deleted after that, so a crash leaves either the old or the new state.
 * - Deletions run one at a time, oldest first, each followed by a directory sync. A power failure therefore leaves no
 *   hole in the log.
 * - The start marker (see `useStartMarker`), if there is one, is advanced before retention deletes a file.
 */
export class SegmentFiles {
  readonly folder: string;
  /**
   * Awaited when the file of a segment turns out to be missing. It may create a placeholder; see `createPlaceholders`.
   */
  onAbsent: (() => Promise<void>) | undefined;
  readonly #files: Files;
  readonly #logger: Logger;
  readonly #checksum: Checksum;
  #segments: Segment[];
  /** Files that a later generation has superseded. They are deleted once its segment is durable. */
  #replaced: readonly SegmentFile[];
  /** Handles that are open for writing, by segment name. */
  #writable: Map<string, Promise<OpenFile>> | undefined;
  /** Cache of the latest writes to the last segment. */
  #recent: { readonly segment: Segment; readonly bytes: RecentBytes } | undefined;
  /** Tail of the chain that serializes deletions, replacements and moves of the start marker. */
  #pendingRemovals: Promise<void> = Promise.resolve();
  /**
   * Whether the log directory's own entry is known to be durable. It starts as false, because the process that created
   * it may have died before syncing it.
   */
  #isDirectorySynced = false;
  #startMarker: StartMarker | undefined;

  constructor({ folder, files, logger, checksum }: LogDirectory, found: FoundSegments) {
    this.folder = folder;
    this.#files = files;
    this.#logger = logger;
    this.#checksum = checksum;
    this.#segments = found.segments.map(toSegment);
    this.#replaced = found.replaced;
  }

  get all(): readonly Segment[] {
    return this.#segments;
  }

  get bytes(): number {
    return this.#segments.reduce((sum, { bytes }) => sum + bytes, 0);
  }

  /** The segment that holds a sequence. */
  find(sequence: number): Segment | undefined {
    return this.#segments.findLast(({ first }) => first <= sequence);
  }

  /** The exclusive end sequence of a segment, which is where the next one begins. `Infinity` for the last segment. */
  endOf(segment: Segment): number {
    if (segment.endedAt !== undefined) return segment.endedAt;
    return this.#segments.find(({ first }) => first > segment.first)?.first ?? Number.POSITIVE_INFINITY;
  }

  /**
   * Estimates the size of the records from `sequence` to `next`. A partly covered segment is counted proportionally.
   */
  bytesFrom(sequence: number, next: number): number {
    let sum = 0;
    for (const segment of this.#segments) {
      const limit = Math.min(this.endOf(segment), next);
      const [count, includedCount] = [limit - segment.first, limit - Math.max(sequence, segment.first)];
      if (count > 0 && includedCount > 0) sum += (segment.bytes * includedCount) / count;
    }
    return Math.ceil(sum);
  }

  /** Registers a new segment, which supersedes all records from its first sequence on. */
  add(file: SegmentFile, seed: number, isUnsynced = false): void {
    const replaced = this.#segments.filter(({ first }) => first >= file.first);
    this.#replaced = [...this.#replaced, ...replaced];
    this.#segments = this.#segments.filter(({ first }) => first < file.first);
    this.#segments.push({ ...toSegment(file), seed, lacksSync: isUnsynced });
  }

  /** Records that a new segment has been synced; see `Segment.lacksSync`. */
  noteSynced(name: string): void {
    const segment = this.#segments.findLast((one) => one.name === name);
    if (segment !== undefined) segment.lacksSync = false;
  }

  /**
   * Starts maintaining the start marker, an empty file whose name records where the log begins, so that the next open
   * can distinguish retention from an external deletion. If `lostFrom` is set, the segments from that sequence up to
   * the oldest file are missing.
   */
  useStartMarker(marker: StartMarker, lostFrom: number | undefined): void {
    if (lostFrom !== undefined) {
      // Add an entry without a file for the missing segments, so that their records are read as a gap. It has
      // generation 0, which no real file has.
      this.#segments.unshift(toSegment({ name: segmentName(lostFrom, 0), first: lostFrom, life: 0, bytes: 0 }));
    }
    this.#startMarker = marker;
    this.#moveStartMarker();
  }

  /**
   * Moves the start marker to the oldest segment. The marker is first created when the log has a second segment,
   * because the loss of a log's only file is evident without it.
   */
  #moveStartMarker(): void {
    const marker = this.#startMarker;
    if (marker === undefined) return;
    const first = this.#segments[0]?.first;
    const hasSeveralSegments = this.#segments.length > 1;
    this.#pendingRemovals = this.#pendingRemovals.then(() =>
      hasSeveralSegments || marker.first !== undefined ? marker.move(first) : undefined,
    );
  }

  /** Records the new size of a segment after a write. */
  grow(name: string, bytes: number): void {
    const segment = this.#segments.findLast((one) => one.name === name);
    if (segment !== undefined) segment.bytes = Math.max(segment.bytes, bytes);
  }

  /** Caches the bytes that were just written to the last segment, for `findRecent`. */
  cacheRecent(name: string, at: number, parts: readonly Uint8Array[]): void {
    const segment = this.#segments.at(-1);
    if (segment?.name !== name) return;
    if (this.#recent?.segment !== segment) this.#recent = { segment, bytes: new RecentBytes() };
    this.#recent.bytes.add(at, parts);
  }

  /** Returns a range of a segment file, if it is cached. */
  findRecent(segment: Segment, at: number, lengthBytes: number): Uint8Array | undefined {
    return this.#recent?.segment === segment ? this.#recent.bytes.find(at, lengthBytes) : undefined;
  }

  forgetRecent(): void {
    this.#recent = undefined;
  }

  /**
   * Creates a segment file and opens it for writing. A file that supersedes existing records must be a draft until
   * `commitDraft`, so that a crash before it is complete leaves the older files in effect.
   */
  create(name: string, isDraft: boolean): Promise<OpenFile> {
    const created = this.#create(isDraft ? `${name}${draftSuffix}` : name);
    (this.#writable ??= new Map()).set(name, created);
    return created;
  }

  async #create(name: string): Promise<OpenFile> {
    if (!this.#isDirectorySynced) await this.#files.makeFolder(this.folder);
    try {
      return await this.#files.open(`${this.folder}/${name}`, 'create');
    } catch (error) {
      if (isAbsent(error)) this.#isDirectorySynced = false;
      throw error;
    }
  }

  /** Returns the given segments that still belong to the log, but whose files are missing or have shrunk. */
  async findAbsent(segments: readonly Segment[]): Promise<readonly Segment[]> {
    if (segments.length === 0) return segments;
    // A file that does not exist has the size -1, so it is below any minimum. Drafts and segments already marked as
    // missing have the minimum 0: they only need to exist. The minimums are taken before the listing, because a segment
    // may grow meanwhile.
    const minSizes = segments.map(({ bytes, isMissing, isDraft }) => (isMissing || isDraft ? 0 : bytes));
    const sizes = new Map((await this.#files.list(this.folder)).map(({ name, bytes }) => [name, bytes]));
    const sizeOf = (name: string): number => Math.max(sizes.get(name) ?? -1, sizes.get(name + draftSuffix) ?? -1);
    return segments.filter((one, at) => sizeOf(one.name) < (minSizes[at] ?? 0) && this.has(one));
  }

  /**
   * Whether a different file now has the segment's name: it has another header, or it is not the file that is open for
   * writing.
   */
  async isSwapped(segment: Segment): Promise<boolean> {
    if (segment.isMissing || segment.isDraft) return false;
    // A missing file is not a swap: either a draft has not been renamed yet, or `findAbsent` reports the deletion.
    const file = await this.#files.open(`${this.folder}/${segment.name}`, 'read').catch((error: unknown) => {
      if (!isAbsent(error)) throw error;
    });
    if (file === undefined) return false;
    try {
      const head = readSegmentHeader(await readWindow(file, 0, segmentStart), this.#checksum);
      const seed = head.kind === 'good' ? head.seed : undefined;
      segment.seed ??= seed;
      if (segment.seed !== seed) return this.has(segment);
      // The header matches, but the file may still be a copy. It is one if the write handle's file is unlinked while
      // the file under the segment's name is not. Both are checked, because some file systems report every file as
      // unlinked, or cannot report it at all.
      const [writeHandleUnlinked, namedFileUnlinked] = await Promise.allSettled([
        this.#isUnlinked(segment.name),
        file.isRemoved(),
      ]);
      const isWriteHandleUnlinked = writeHandleUnlinked.status === 'fulfilled' && writeHandleUnlinked.value;
      return (
        isWriteHandleUnlinked &&
        namedFileUnlinked.status === 'fulfilled' &&
        !namedFileUnlinked.value &&
        this.has(segment)
      );
    } finally {
      await file.close();
    }
  }

  /** Whether the file is open for writing and appears to have been unlinked. */
  async #isUnlinked(name: string): Promise<boolean> {
    return (await (await this.#writable?.get(name))?.isRemoved()) === true;
  }

  /** Marks a segment as missing. The directory may be gone too, so the next `create` recreates it. */
  noteMissing(segment: Segment): void {
    Object.assign(segment, { isMissing: true, head: undefined, index: undefined });
    this.#isDirectorySynced = false;
  }

  /**
   * Creates an unreadable placeholder file for each deleted segment, so that its records count as corrupt even after a
   * restart. Otherwise, lost oldest records would appear to have been deleted by retention.
   */
  async createPlaceholders(segments: readonly Segment[]): Promise<void> {
    const present = new Set((await this.#files.list(this.folder)).map(({ name }) => name));
    for (const segment of segments) if (!present.has(segment.name)) await this.#createPlaceholder(segment);
  }

  async #createPlaceholder(segment: Segment): Promise<void> {
    if (!this.has(segment)) return;
    const file = await this.#create(segment.name);
    try {
      await file.write([Uint8Array.of(0)], 0);
      await file.sync();
    } finally {
      await file.close();
    }
    await this.syncDirectoryEntries();
    // Retention may have dropped the segment while its placeholder was being written.
    if (!this.has(segment)) this.#remove(segment.name);
  }

  /** Whether any file that is open for writing appears to have been deleted. */
  async hasRemovedFile(): Promise<boolean> {
    // Ignore errors: a file that failed to open or is being closed is not being written.
    const names = [...(this.#writable?.keys() ?? [])];
    const results = await Promise.allSettled(names.map((name) => this.#isUnlinked(name)));
    return results.some((result) => result.status === 'fulfilled' && result.value);
  }

  /** Renames a draft to its final name. Its content must already be synced. */
  commitDraft(name: string): Promise<void> {
    return this.#files.rename(`${this.folder}/${name}${draftSuffix}`, `${this.folder}/${name}`);
  }

  /**
   * Returns the write handle of a segment. It stays open until `close`, because a handle that is opened later may not
   * report an earlier failed write.
   */
  writable(name: string): Promise<OpenFile> {
    const existing = this.#writable?.get(name);
    if (existing !== undefined) return existing;
    const opened = this.#files.open(`${this.folder}/${name}`, 'write');
    (this.#writable ??= new Map()).set(name, opened);
    return opened;
  }

  isOpen(name: string): boolean {
    return this.#writable?.has(name) === true;
  }

  /** Frees the seek indexes. They are rebuilt during later reads. */
  forgetIndexes(): void {
    for (const segment of this.#segments) segment.index = undefined;
  }

  /** Closes the write handle of a segment. */
  async close(name: string): Promise<void> {
    const opened = this.#writable?.get(name);
    this.#writable?.delete(name);
    // A failure to open the file was already reported to the writer.
    const file = await opened?.catch(() => undefined);
    await file?.close();
  }

  async closeAll(): Promise<void> {
    for (const name of this.#writable?.keys() ?? []) await this.close(name);
    await this.#pendingRemovals;
  }

  /** Makes the directory entries of new files durable. */
  async syncDirectoryEntries(): Promise<void> {
    await this.#files.syncFolder(this.folder);
    if (this.#isDirectorySynced) return;
    await this.#files.syncFolder(this.folder.slice(0, this.folder.lastIndexOf('/')));
    this.#isDirectorySynced = true;
  }

  /** Deletes superseded files. Call it only once the segment that supersedes them is durable. */
  removeReplaced(): void {
    const replaced = this.#replaced;
    this.#replaced = [];
    for (const { name } of replaced) this.#remove(name);
    this.#moveStartMarker();
  }

  /** Deletes an abandoned draft after `closed` has resolved. */
  removeDraft(name: string, closed: Promise<void>): void {
    this.#pendingRemovals = this.#pendingRemovals.then(() => this.#removeAfter(closed, `${name}${draftSuffix}`));
  }

  /** Deletes the oldest files as long as all their records come before `first`. */
  removeBefore(first: number): void {
    const names: string[] = [];
    while ((this.#segments[1]?.first ?? Number.POSITIVE_INFINITY) <= first) {
      names.push(must(this.#segments.shift(), 'a segment').name);
    }
    if (names.length > 0) this.#moveStartMarker();
    for (const name of names) this.#remove(name);
  }

  /** Reads and caches the header of a segment. A header with an unexpected seed counts as corrupt. */
  async readHeader(segment: Segment): Promise<SegmentHeaderRead> {
    if (segment.head !== undefined) return segment.head;
    const file = await this.openForReading(segment);
    try {
      const head = readSegmentHeader(await readWindow(file, 0, segmentStart), this.#checksum);
      const isForeignFile = head.kind === 'good' && head.seed !== (segment.seed ??= head.seed);
      segment.head = isForeignFile ? { kind: 'damaged' } : head;
      return segment.head;
    } finally {
      await file.close();
    }
  }

  async openForReading(segment: Segment): Promise<OpenFile> {
    const path = `${this.folder}/${segment.name}`;
    if (segment.isDraft) {
      try {
        return await this.#files.open(`${path}${draftSuffix}`, 'read');
      } catch (error) {
        // If the draft is absent, it has been renamed meanwhile.
        if (!isAbsent(error)) throw error;
      }
    }
    try {
      return await this.#files.open(path, 'read');
    } catch (error) {
      if (!isAbsent(error) || !this.has(segment)) throw error;
    }
    await this.onAbsent?.();
    return this.#files.open(path, 'read').catch((cause: unknown) => {
      // Do not pass on `not-found`, which callers would take to mean that the stream does not exist.
      throw isAbsent(cause) ? new ClusterError('disk-failed', `the file ${path} is missing`, { cause }) : cause;
    });
  }

  /** Whether the segment still belongs to the log, and was not deleted or replaced. */
  has(segment: Segment): boolean {
    return this.#segments.includes(segment);
  }

  /** Creates the draft for `replace`. */
  async createReplacement(name: string): Promise<OpenFile> {
    const path = `${this.folder}/${name}${draftSuffix}`;
    await this.#files.remove(path);
    return this.#files.open(path, 'create');
  }

  async removeReplacement(name: string): Promise<void> {
    await this.#files.remove(`${this.folder}/${name}${draftSuffix}`);
  }

  /**
   * Replaces consecutive segments with a compacted draft, which must be synced and named after the first of them.
   * Returns false, and changes nothing, if one of them is gone. Readers that have an old file open continue with it.
   */
  async replace(old: readonly Segment[], bytes: number): Promise<boolean> {
    const replacing = this.#pendingRemovals.then(() => this.#replace(old, bytes));
    this.#pendingRemovals = replacing.then(
      () => undefined,
      () => undefined,
    );
    return replacing;
  }

  async #replace(old: readonly Segment[], bytes: number): Promise<boolean> {
    const [first] = old;
    if (first === undefined || !old.every((segment) => this.has(segment))) return false;
    const segment: Segment = { ...toSegment({ ...first, bytes }), isDraft: true };
    for (const one of old) one.endedAt = this.endOf(one);
    // Update the list before the rename, so that a reader that opens the file afterwards sees that its segment was
    // replaced.
    this.#segments.splice(this.#segments.indexOf(first), old.length, segment);
    try {
      await this.commitDraft(first.name);
    } catch (error) {
      for (const one of old) one.endedAt = undefined;
      if (this.has(segment)) this.#segments.splice(this.#segments.indexOf(segment), 1, ...old);
      throw error;
    }
    segment.isDraft = false;
    // Delete the other files only once the rename is durable.
    await this.#files.syncFolder(this.folder);
    for (const { name } of old.slice(1)) this.#remove(name);
    return true;
  }

  /**
   * Queues a deletion. Files are deleted one at a time, oldest first, so that a power failure cannot leave a hole in
   * the log.
   */
  #remove(name: string): void {
    this.#pendingRemovals = this.#removeAfter(this.#pendingRemovals, name);
  }

  async #removeAfter(earlier: Promise<void>, name: string): Promise<void> {
    await earlier;
    try {
      await this.#files.remove(`${this.folder}/${name}`);
      await this.#files.syncFolder(this.folder);
    } catch (cause) {
      // A leftover file only wastes space.
      this.#logger.error('a file of a log cannot be deleted', { folder: this.folder, name, cause });
    }
  }
}

/** The segment files in a log's directory; see `arrangeSegments`. */
export interface FoundSegments {
  readonly segments: readonly SegmentFile[];
  readonly replaced: readonly SegmentFile[];
}

function toSegment(file: SegmentFile): Segment {
  const { name, first, life: generation, bytes } = file;
  const notYetRead = { head: undefined, index: undefined, endedAt: undefined, seed: undefined };
  return { name, first, life: generation, bytes, ...notYetRead, isDraft: false, isMissing: false, lacksSync: false };
}

/** Whether an error means that a file or directory does not exist. */
export function isAbsent(error: unknown): boolean {
  return readField(error, 'code') === 'not-found';
}

/** Returns the segment's seek index, creating it if needed. */
export function seekIndexOf(segment: Segment): SeekIndex {
  segment.index ??= new SeekIndex();
  return segment.index;
}
