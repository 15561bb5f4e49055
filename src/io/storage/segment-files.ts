import { must } from '../../base/assert.js';
import { ClusterError, readField } from '../../base/errors.js';
import type { Logger } from '../../base/logger.js';
import { type Checksum, readSegmentHeader, type SegmentHeaderRead, segmentStart } from './machine/layout.js';
import { RecentBytes } from './machine/recent-bytes.js';
import { SeekIndex } from './machine/seek-index.js';
import { type SegmentFile, segmentName } from './machine/segments.js';
import type { Files, OpenFile } from './files.js';
import type { FirstNote } from './first-note.js';
import { readWindow } from './read-window.js';

/** A segment of an open log. */
export interface Segment extends SegmentFile {
  bytes: number;
  /** What its header says; read when it is needed first. */
  head: SegmentHeaderRead | undefined;
  /** Where some of its records begin; built while they are read. */
  index: SeekIndex | undefined;
  /** Set when its file was replaced by one with fewer records: where it ended. Readers that have the old file go on with it. */
  endedAt: number | undefined;
  /** True while its file has the name of a draft. */
  isDraft: boolean;
  /** The seed of the header that this process has written or read. A file with another one is not this segment. */
  seed: number | undefined;
  /** Somebody else has deleted or replaced its file. */
  isMissing: boolean;
  /** True until the first sync of a new file. A power failure can take its name and its header. */
  lacksSync: boolean;
}

/** What follows the name of a file that is not complete. */
export const draftEnding = '.new';

/** Where a log is, and what its files are read with. */
export interface LogFolder {
  readonly folder: string;
  readonly files: Files;
  readonly logger: Logger;
  readonly checksum: Checksum;
}

/** The files of one log: which there are, and the open one that is written. */
export class SegmentFiles {
  readonly folder: string;
  /** Is awaited when a file cannot be opened because it is not there. It may put a stand-in. */
  onAbsent: (() => Promise<void>) | undefined;
  readonly #files: Files;
  readonly #logger: Logger;
  readonly #checksum: Checksum;
  #segments: Segment[];
  /** Files whose records are replaced by a later life, until that one is safe. */
  #replaced: readonly SegmentFile[];
  #writable: Map<string, Promise<OpenFile>> | undefined;
  #recent: { readonly segment: Segment; readonly bytes: RecentBytes } | undefined;
  #removing: Promise<void> = Promise.resolve();
  /** Whether the name of the log's folder survives a power failure: the process that made it may not have come to that. */
  #isFolderSafe = false;
  #note: FirstNote | undefined;

  constructor({ folder, files, logger, checksum }: LogFolder, found: FoundSegments) {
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

  /** The sequence after the last one of a segment: the next one begins there. */
  limitOf(segment: Segment): number {
    if (segment.endedAt !== undefined) return segment.endedAt;
    return this.#segments.find(({ first }) => first > segment.first)?.first ?? Number.POSITIVE_INFINITY;
  }

  /** About how many bytes the records from a sequence to `next` take: of a file that has earlier ones too, a share. */
  bytesFrom(sequence: number, next: number): number {
    let sum = 0;
    for (const segment of this.#segments) {
      const limit = Math.min(this.limitOf(segment), next);
      const [count, wanted] = [limit - segment.first, limit - Math.max(sequence, segment.first)];
      if (count > 0 && wanted > 0) sum += (segment.bytes * wanted) / count;
    }
    return Math.ceil(sum);
  }

  /** A new file takes over from its first sequence on. */
  add(file: SegmentFile, seed: number, lacksSync = false): void {
    const replaced = this.#segments.filter(({ first }) => first >= file.first);
    this.#replaced = [...this.#replaced, ...replaced];
    this.#segments = this.#segments.filter(({ first }) => first < file.first);
    this.#segments.push({ ...toSegment(file), seed, lacksSync });
  }

  /** See `Segment.lacksSync`. */
  noteSynced(name: string): void {
    const segment = this.#segments.findLast((one) => one.name === name);
    if (segment !== undefined) segment.lacksSync = false;
  }

  /** Keeps the note from now on. `lostFrom`: the files before the oldest one are missing, and began there. */
  useNote(note: FirstNote, lostFrom: number | undefined): void {
    if (lostFrom !== undefined) {
      // Every real file has a later life.
      this.#segments.unshift(toSegment({ name: segmentName(lostFrom, 0), first: lostFrom, life: 0, bytes: 0 }));
    }
    this.#note = note;
    this.#moveNote();
  }

  /** The loss of the only file shows without a note, so most logs need none. */
  #moveNote(): void {
    const note = this.#note;
    if (note === undefined) return;
    const first = this.#segments[0]?.first;
    const hasMany = this.#segments.length > 1;
    this.#removing = this.#removing.then(() => (hasMany || note.first !== undefined ? note.move(first) : undefined));
  }

  /** A file grew. */
  grow(name: string, bytes: number): void {
    const segment = this.#segments.findLast((one) => one.name === name);
    if (segment !== undefined) segment.bytes = Math.max(segment.bytes, bytes);
  }

  /** Keeps what was just written to a file in memory, for `findRecent`. */
  keepRecent(name: string, at: number, parts: readonly Uint8Array[]): void {
    const segment = this.#segments.at(-1);
    if (segment?.name !== name) return;
    if (this.#recent?.segment !== segment) this.#recent = { segment, bytes: new RecentBytes() };
    this.#recent.bytes.add(at, parts);
  }

  /** A part of a file, if it is still in memory. */
  findRecent(segment: Segment, at: number, lengthBytes: number): Uint8Array | undefined {
    return this.#recent?.segment === segment ? this.#recent.bytes.find(at, lengthBytes) : undefined;
  }

  forgetRecent(): void {
    this.#recent = undefined;
  }

  /**
   * Makes a new file. One that takes over from older files before their end is a draft until `publish`: if the process or the power fails before it is complete,
   * the older files are as they were.
   */
  create(name: string, isDraft: boolean): Promise<OpenFile> {
    const created = this.#create(isDraft ? `${name}${draftEnding}` : name);
    (this.#writable ??= new Map()).set(name, created);
    return created;
  }

  async #create(name: string): Promise<OpenFile> {
    if (!this.#isFolderSafe) await this.#files.makeFolder(this.folder);
    try {
      return await this.#files.open(`${this.folder}/${name}`, 'create');
    } catch (error) {
      if (isAbsent(error)) this.#isFolderSafe = false;
      throw error;
    }
  }

  /** Those of these segments that still belong to the log, and whose files are not in the folder or have become shorter. */
  async findAbsent(segments: readonly Segment[]): Promise<readonly Segment[]> {
    if (segments.length === 0) return segments;
    const least = segments.map(({ bytes, isMissing, isDraft }) => (isMissing || isDraft ? 0 : bytes));
    const sizes = new Map((await this.#files.list(this.folder)).map(({ name, bytes }) => [name, bytes]));
    const sizeOf = (name: string): number => Math.max(sizes.get(name) ?? -1, sizes.get(name + draftEnding) ?? -1);
    return segments.filter((one, at) => sizeOf(one.name) < (least[at] ?? 0) && this.has(one));
  }

  /** True if another file has got the name of a segment: it has another header, or it is not the one that is open for writing. */
  async isSwapped(segment: Segment): Promise<boolean> {
    if (segment.isMissing || segment.isDraft) return false;
    // A draft has no name yet, and `findAbsent` finds a deleted file.
    const file = await this.#files.open(`${this.folder}/${segment.name}`, 'read').catch((error: unknown) => {
      if (!isAbsent(error)) throw error;
    });
    if (file === undefined) return false;
    try {
      const head = readSegmentHeader(await readWindow(file, 0, segmentStart), this.#checksum);
      const seed = head.kind === 'good' ? head.seed : undefined;
      segment.seed ??= seed;
      if (segment.seed !== seed) return this.has(segment);
      // Some file systems call every file removed, or cannot say it. Those say the same of both.
      const [written, named] = await Promise.allSettled([this.#isBeingLost(segment.name), file.isRemoved()]);
      const isLost = written.status === 'fulfilled' && written.value;
      return isLost && named.status === 'fulfilled' && !named.value && this.has(segment);
    } finally {
      await file.close();
    }
  }

  /** True if the file is open for writing, and seems to have no name. */
  async #isBeingLost(name: string): Promise<boolean> {
    return (await (await this.#writable?.get(name))?.isRemoved()) === true;
  }

  /** The folder may be gone too. */
  noteMissing(segment: Segment): void {
    Object.assign(segment, { isMissing: true, head: undefined, index: undefined });
    this.#isFolderSafe = false;
  }

  /**
   * Gives the name of each deleted file to one that cannot be read. So its records count as damaged, also after a restart. Without it, the oldest
   * records would seem to be deleted by retention.
   */
  async putStandIns(segments: readonly Segment[]): Promise<void> {
    const present = new Set((await this.#files.list(this.folder)).map(({ name }) => name));
    for (const segment of segments) if (!present.has(segment.name)) await this.#putStandIn(segment);
  }

  async #putStandIn(segment: Segment): Promise<void> {
    if (!this.has(segment)) return;
    const file = await this.#create(segment.name);
    try {
      await file.write([Uint8Array.of(0)], 0);
      await file.sync();
    } finally {
      await file.close();
    }
    await this.syncNames();
    if (!this.has(segment)) this.#remove(segment.name);
  }

  /** True if a file that is open for writing seems to be deleted. */
  async hasRemovedFile(): Promise<boolean> {
    // A file that cannot be opened or is being closed is not written to.
    const names = [...(this.#writable?.keys() ?? [])];
    const results = await Promise.allSettled(names.map((name) => this.#isBeingLost(name)));
    return results.some((result) => result.status === 'fulfilled' && result.value);
  }

  /** Gives a draft its name. Its content must be synced. */
  publish(name: string): Promise<void> {
    return this.#files.rename(`${this.folder}/${name}${draftEnding}`, `${this.folder}/${name}`);
  }

  /** The file for writing; it stays open until `close`, because a file that is opened later may not hear of a failed write. */
  writable(name: string): Promise<OpenFile> {
    const known = this.#writable?.get(name);
    if (known !== undefined) return known;
    const opened = this.#files.open(`${this.folder}/${name}`, 'write');
    (this.#writable ??= new Map()).set(name, opened);
    return opened;
  }

  isOpen(name: string): boolean {
    return this.#writable?.has(name) === true;
  }

  /** Frees the memory that quick seeking needs; it is built again while reading. */
  forgetIndexes(): void {
    for (const segment of this.#segments) segment.index = undefined;
  }

  /** Closes a file that is not written any more. */
  async close(name: string): Promise<void> {
    const opened = this.#writable?.get(name);
    this.#writable?.delete(name);
    // A file that could not be opened was reported when it was to be written.
    const file = await opened?.catch(() => undefined);
    await file?.close();
  }

  async closeAll(): Promise<void> {
    for (const name of this.#writable?.keys() ?? []) await this.close(name);
    await this.#removing;
  }

  /** Makes the names of new files survive a power failure. */
  async syncNames(): Promise<void> {
    await this.#files.syncFolder(this.folder);
    if (this.#isFolderSafe) return;
    await this.#files.syncFolder(this.folder.slice(0, this.folder.lastIndexOf('/')));
    this.#isFolderSafe = true;
  }

  /** Deletes files whose records were replaced. Only once what replaced them is safe. */
  removeReplaced(): void {
    const replaced = this.#replaced;
    this.#replaced = [];
    for (const { name } of replaced) this.#remove(name);
    this.#moveNote();
  }

  /** Deletes a draft that will never get its name, as soon as it is closed. */
  removeDraft(name: string, closed: Promise<void>): void {
    this.#removing = this.#removing.then(() => this.#removeAfter(closed, `${name}${draftEnding}`));
  }

  /** Deletes the oldest files as long as all their records come before `first`. */
  removeBefore(first: number): void {
    const names: string[] = [];
    while ((this.#segments[1]?.first ?? Number.POSITIVE_INFINITY) <= first) {
      names.push(must(this.#segments.shift(), 'a segment').name);
    }
    if (names.length > 0) this.#moveNote();
    for (const name of names) this.#remove(name);
  }

  /** Reads the header of a segment, once. */
  async head(segment: Segment): Promise<SegmentHeaderRead> {
    if (segment.head !== undefined) return segment.head;
    const file = await this.openForReading(segment);
    try {
      const head = readSegmentHeader(await readWindow(file, 0, segmentStart), this.#checksum);
      const isOther = head.kind === 'good' && head.seed !== (segment.seed ??= head.seed);
      segment.head = isOther ? { kind: 'damaged' } : head;
      return segment.head;
    } finally {
      await file.close();
    }
  }

  async openForReading(segment: Segment): Promise<OpenFile> {
    const path = `${this.folder}/${segment.name}`;
    if (segment.isDraft) {
      try {
        return await this.#files.open(`${path}${draftEnding}`, 'read');
      } catch (error) {
        // Otherwise it got its name meanwhile.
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
      // For the caller, `not-found` would mean that there is no such stream.
      throw isAbsent(cause) ? new ClusterError('disk-failed', `the file ${path} is missing`, { cause }) : cause;
    });
  }

  /** False when the segment was deleted or replaced. */
  has(segment: Segment): boolean {
    return this.#segments.includes(segment);
  }

  /** Makes a file that will replace segments. */
  async createReplacement(name: string): Promise<OpenFile> {
    const path = `${this.folder}/${name}${draftEnding}`;
    await this.#files.remove(path);
    return this.#files.open(path, 'create');
  }

  async removeReplacement(name: string): Promise<void> {
    await this.#files.remove(`${this.folder}/${name}${draftEnding}`);
  }

  /**
   * Lets a new file take the place of segments in a row. It has the name of the first one and is synced. Returns false, and changes nothing, if one of them is
   * gone. Readers that have an old file open go on with it.
   */
  async replace(old: readonly Segment[], bytes: number): Promise<boolean> {
    const replacing = this.#removing.then(() => this.#replace(old, bytes));
    this.#removing = replacing.then(
      () => undefined,
      () => undefined,
    );
    return replacing;
  }

  async #replace(old: readonly Segment[], bytes: number): Promise<boolean> {
    const [first] = old;
    if (first === undefined || !old.every((segment) => this.has(segment))) return false;
    const segment: Segment = { ...toSegment({ ...first, bytes }), isDraft: true };
    for (const one of old) one.endedAt = this.limitOf(one);
    // Before the file gets its name, so that a reader that opens it then knows that it is another one.
    this.#segments.splice(this.#segments.indexOf(first), old.length, segment);
    try {
      await this.publish(first.name);
    } catch (error) {
      for (const one of old) one.endedAt = undefined;
      if (this.has(segment)) this.#segments.splice(this.#segments.indexOf(segment), 1, ...old);
      throw error;
    }
    segment.isDraft = false;
    // The others go only when the new file surely has its name.
    await this.#files.syncFolder(this.folder);
    for (const { name } of old.slice(1)) this.#remove(name);
    return true;
  }

  /** One after the other, oldest first: a power failure in between must not leave a hole in the row. */
  #remove(name: string): void {
    this.#removing = this.#removeAfter(this.#removing, name);
  }

  async #removeAfter(earlier: Promise<void>, name: string): Promise<void> {
    await earlier;
    try {
      await this.#files.remove(`${this.folder}/${name}`);
      await this.#files.syncFolder(this.folder);
    } catch (cause) {
      // It takes space and does no other harm.
      this.#logger.error('a file of a log cannot be deleted', { folder: this.folder, name, cause });
    }
  }
}

/** What a folder holds, see `arrangeSegments`. */
export interface FoundSegments {
  readonly segments: readonly SegmentFile[];
  readonly replaced: readonly SegmentFile[];
}

function toSegment(file: SegmentFile): Segment {
  const { name, first, life, bytes } = file;
  const unknown = { head: undefined, index: undefined, endedAt: undefined, seed: undefined };
  return { name, first, life, bytes, ...unknown, isDraft: false, isMissing: false, lacksSync: false };
}

/** True for the error about a file or folder that does not exist. */
export function isAbsent(error: unknown): boolean {
  return readField(error, 'code') === 'not-found';
}

/** Returns the segment's index, made if needed. */
export function indexOf(segment: Segment): SeekIndex {
  segment.index ??= new SeekIndex();
  return segment.index;
}
