import { ClusterError } from '../../base/errors.ts';
import { type Closing, closingBytes, readClosing } from './machine/closing-mark.ts';
import { logFormatVersion, segmentStart } from './machine/layout.ts';
import { confirmsOlder, findLogEnd, type SegmentScanResult, SegmentScan } from './machine/recovery.ts';
import { SegmentWalk } from './machine/segment-walk.ts';
import { arrangeSegments, readSegmentName, type SegmentFile } from './machine/segments.ts';
import { WriterSegment } from './machine/writer-segment.ts';
import { StartMarker, isStartMarker } from './start-marker.ts';
import type { LogLoss, LogOptions } from './log.ts';
import { readWindow } from './read-window.ts';
import { draftSuffix, type LogDirectory, type Segment, SegmentFiles } from './segment-files.ts';

/**
 * The state of a log as recovered from its segment files. `first` is the sequence of the oldest record, and `next` is
 * the sequence that the next record gets.
 */
export interface OpenedLog {
  readonly files: SegmentFiles;
  readonly id: string | undefined;
  readonly first: number;
  readonly next: number;
  /**
   * The generation for new records, which is higher than that of any existing one. It distinguishes them from records
   * that had the same sequences and were lost in a crash.
   */
  readonly generation: number;
  /** The latest leader term in the log, for logs that are replicated. */
  readonly term: number;
  /** Time of the newest batch of records. */
  readonly timeMs: number;
  /**
   * True if some records were copied from another log and carry its timestamps. Not set if the log ends with a closing
   * mark (the entry that a clean close appends), whose time is from this node's clock.
   */
  readonly hasCopiedRecords?: boolean;
  /** The latest stored timestamp that came from this node's own clock. Set together with `hasCopiedRecords`. */
  readonly lastLocalTimeMs?: number;
  /** The segment to append to. If undefined, a new one is created. */
  readonly segment: WriterSegment | undefined;
  /** The incomplete end that was cut off, if any. */
  readonly loss: LogLoss | undefined;
  /** See `Log.tailHoleAt`. */
  readonly tailHoleAt?: number | undefined;
  /** True if the log was truncated after corrupt records, which remain as a gap because they had been synced. */
  readonly retainsGap?: boolean;
  /**
   * All records before this sequence are known to be on disk. Later ones were written by a process that may have died
   * before syncing them.
   */
  readonly syncedNext: number;
  /**
   * The start marker: a file that records where the log should begin, so that the loss of its oldest segments is
   * noticed.
   */
  readonly startMarker: StartMarker;
  /** If the oldest segments were deleted externally, the first sequence that they held. */
  readonly lostFrom: number | undefined;
}

/** The name and directory of the log to open. */
export interface LogLocation extends LogDirectory {
  readonly name: string;
}

/**
 * `skip` retains whatever is readable. `cut` truncates the log at corruption in its unsynced tail. `refuse` does that
 * too, and throws if any other records are corrupt.
 */
type CorruptionPolicy = NonNullable<LogOptions['damage']>;

/**
 * Recovers the state of a log from its directory, for `LogStore.open`. A clean close leaves a closing mark, a final
 * entry with the log's state, so only that mark and the header of the last segment must be read. After a crash, the
 * last segments are scanned to find where the valid records end.
 */
export async function openLog(location: LogLocation, policy: CorruptionPolicy): Promise<OpenedLog> {
  const entries = await location.files.list(location.folder);
  const segments: SegmentFile[] = [];
  for (const { name, bytes } of entries) {
    const segment = readSegmentName(name, bytes);
    if (segment !== undefined) segments.push(segment);
    else if (name.endsWith(draftSuffix) && !isStartMarker(name)) {
      // A draft is a segment under a temporary name. One that was never renamed did not take effect.
      await location.files.remove(`${location.folder}/${name}`);
    }
  }
  const recovered = await recoverState(location, new SegmentFiles(location, arrangeSegments(segments)), policy);
  const startMarker = new StartMarker(location, entries);
  const oldest = recovered.files.all[0]?.first ?? 0;
  // Compare where the log should begin with where its oldest segment begins. If the segment begins later, older ones
  // were deleted externally. Only the policy `skip` uses the start marker; `Infinity` turns the check off.
  const expectedFirst = policy === 'skip' ? Math.max(startMarker.first ?? Infinity, recovered.first) : Infinity;
  const lostFrom = expectedFirst < oldest ? expectedFirst : undefined;
  return { ...recovered, startMarker, lostFrom, first: lostFrom ?? Math.max(recovered.first, oldest) };
}

/** The recovered state before the start marker is applied. `first` comes from the closing mark, or is 1. */
type RecoveredLog = Omit<OpenedLog, 'startMarker' | 'lostFrom'>;

async function recoverState(
  location: LogLocation,
  files: SegmentFiles,
  policy: CorruptionPolicy,
): Promise<RecoveredLog> {
  const last = files.all.at(-1);
  if (last === undefined) return newLog(files);
  const head = await files.readHeader(last);
  if (head.kind === 'newer') throwNewerFormat(location.name, head.version);
  const closing = head.kind === 'good' && policy !== 'refuse' ? await findClosing(location, files, last) : undefined;
  if (closing !== undefined) {
    const segment = await resume(files, last, closing.next);
    // The file already ends with a closing mark. Reserving 0 bytes for one records that, so that the writer does not
    // append a second one.
    segment?.reserveClosingMark(0);
    return {
      ...closing,
      files,
      segment,
      ...(await findIdAndGeneration(files, closing)),
      syncedNext: closing.next,
      loss: undefined,
    };
  }
  const scans = await scanLastSegments(location, files, policy);
  const end = {
    ...findLogEnd(scans, policy !== 'skip'),
    hasCopiedRecords: scans.some((one) => one.hasCopiedRecords === true),
  };
  const corrupt = end.corruptRanges[0];
  if (policy === 'refuse' && corrupt !== undefined) throwCorrupt(location.name, corrupt);
  const isIntact = end.lostBytes === 0 && corrupt === undefined;
  const segment = end.canContinue ? await resume(files, last, end.next) : undefined;
  const { id, first, generation } = await findIdAndGeneration(files, end);
  const loss = end.lostBytes === 0 ? undefined : { from: end.next, bytes: end.lostBytes };
  // If batches are unreadable, the generation jumps by 1000. Those batches may have had higher generations than any
  // readable one, and other nodes may have received them, so reusing such a number would make new records look like
  // duplicates.
  const nextGeneration = isIntact ? generation : generation + 1000;
  const retainsGap = policy === 'cut' && loss !== undefined && corrupt !== undefined;
  return { ...end, files, segment, id, first, generation: nextGeneration, loss, retainsGap };
}

function newLog(files: SegmentFiles): RecoveredLog {
  const start = { id: undefined, first: 1, next: 1, generation: 1, term: 0, timeMs: 0, syncedNext: 1 };
  return { ...start, files, segment: undefined, loss: undefined };
}

async function findIdAndGeneration(
  files: SegmentFiles,
  end: { readonly generation: number; readonly first?: number },
): Promise<Pick<OpenedLog, 'id' | 'first' | 'generation'>> {
  const first = end.first ?? 1;
  const generation = Math.max(end.generation, ...files.all.map((segment) => segment.life)) + 1;
  // Every segment header has the log's id.
  for (const segment of files.all.toReversed()) {
    const head = await files.readHeader(segment);
    if (head.kind === 'good') return { id: head.header.id, first, generation: generation };
  }
  return { id: undefined, first, generation };
}

/** Prepares appending to an existing segment. Returns `undefined` if its header is unreadable. */
async function resume(files: SegmentFiles, segment: Segment, next: number): Promise<WriterSegment | undefined> {
  const head = await files.readHeader(segment);
  return head.kind === 'good' ? WriterSegment.resume(segment, head.seed, next) : undefined;
}

async function findClosing(location: LogLocation, files: SegmentFiles, last: Segment): Promise<Closing | undefined> {
  const at = last.bytes - closingBytes;
  const head = await files.readHeader(last);
  if (at < segmentStart || head.kind !== 'good') return undefined;
  const file = await files.openForReading(last);
  try {
    return readClosing(await readWindow(file, at, closingBytes), head.seed, location.checksum);
  } finally {
    await file.close();
  }
}

/**
 * Scans the last segment, and older ones as long as they may be incomplete. With the policy `refuse`, it scans all
 * segments.
 */
async function scanLastSegments(
  location: LogLocation,
  files: SegmentFiles,
  policy: CorruptionPolicy,
): Promise<readonly SegmentScanResult[]> {
  const scans: SegmentScanResult[] = [];
  for (const segment of files.all.toReversed()) {
    const scan = await scanSegment(location, files, segment);
    scans.unshift(scan);
    if (policy !== 'refuse' && confirmsOlder(scan)) break;
  }
  return scans;
}

async function scanSegment(
  { checksum }: LogLocation,
  files: SegmentFiles,
  segment: Segment,
): Promise<SegmentScanResult> {
  const { first, life: generation, bytes } = segment;
  const limit = files.endOf(segment);
  const head = await files.readHeader(segment);
  // The checksums of the batches start from a seed in the segment header, so without a valid header no batch can be
  // verified. The minimum generation is 0, so that batches of every generation are accepted.
  const start = { seed: head.kind === 'good' ? head.seed : 0, at: segmentStart, first, minGeneration: 0, limit };
  const walk = new SegmentWalk(start, checksum);
  const scan = new SegmentScan(walk, { first, next: limit }, head.kind === 'good' ? head.header.createdMs : 0);
  if (head.kind !== 'good') return { ...scan.finish(bytes), generation, trailingBytes: bytes };
  const file = await files.openForReading(segment);
  try {
    for (;;) {
      const base = walk.at;
      // The file is read in windows of up to `windowBytes`, but most files are far smaller. Requesting one byte past
      // the end makes the short read signal the end of the file.
      const leftBytes = base <= bytes ? bytes - base + 1 : windowBytes;
      const lengthBytes = Math.max(Math.min(windowBytes, leftBytes), walk.neededBytes);
      const window = await readWindow(file, base, lengthBytes);
      if (scan.feed({ bytes: window, base, isEnd: window.length < lengthBytes })) return scan.finish(bytes);
    }
  } finally {
    await file.close();
  }
}

function throwCorrupt(name: string, { first, next }: { readonly first: number; readonly next: number }): never {
  throw new ClusterError('damaged', `log ${name}: records ${first} to ${next - 1} cannot be read`, {
    details: { log: name, first, next },
  });
}

function throwNewerFormat(name: string, version: number): never {
  const text = `log ${name} has format ${version}, this release reads up to ${logFormatVersion}; use a newer release`;
  throw new ClusterError('incompatible', text);
}

const windowBytes = 0x10_0000;
