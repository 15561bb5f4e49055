/**
 * The manifest of an embedded history, and pure functions on it. Such a history stores the data of devices in streams
 * on the nodes, like an LSM tree, and its manifest lists what is stored.
 *
 * - The *inbox* is the stream that records incoming reports until they are flushed.
 * - A *block* is encoded data of one day and device. A *page* is a stream record with several blocks.
 * - A *table* is an immutable, sorted list of pages with an index. A *run* is a list of tables with disjoint key
 *   ranges.
 * - A *shelf* is a stream that stores pages. A *space* is the kind of data in a table.
 * - A *flush* writes buffered inbox records as runs on the shelf `young`. Flushes are numbered by their *rank*.
 * - *Settling* moves the runs of past days to the shelf `days`, and writes their hourly summaries to `hours`.
 * - A day is *gone* once its raw readings may have been deleted.
 * - An *erasure* copies all tables, so that no file retains data of removed devices.
 * - A *commit* stores a new manifest, which lists all tables.
 */
import { ClusterError, readField } from '../../../../base/errors.ts';
import type { LastTimes } from '../../intake/own-times.ts';

/** Length of a day. Blocks are keyed by UTC days since 1970. */
export const dayMs = 86_400_000;

/** Returns the UTC day that contains this time. */
export function dayOf(timeMs: number): number {
  return Math.floor(timeMs / dayMs);
}

/**
 * The kind of data in a table. Entries are stored twice: in `entries` by device, and in `timeline` by time alone.
 * `names` is the device list.
 */
export type Space = 'readings' | 'hours' | 'entries' | 'timeline' | 'names';

/**
 * The streams that store pages. Data of similar age and lifetime shares a stream, because a stream can only delete its
 * oldest records.
 */
export const shelves = ['young', 'days', 'hours'] as const;

export type Shelf = (typeof shelves)[number];

/** A sequence number or a size for each shelf. */
export type ByShelf = Record<Shelf, number>;

/** Builds a `ByShelf` by calling `valueOf` for each shelf. */
export function byShelf(valueOf: (shelf: Shelf) => number): ByShelf {
  return { young: valueOf('young'), days: valueOf('days'), hours: valueOf('hours') };
}

/** The sort key of blocks. Blocks with the same key are sorted by time. */
export interface BlockKey {
  readonly day: number;
  readonly device: string;
}

/** Negative if `left` comes first. */
export function compareKeys(left: BlockKey, right: BlockKey): number {
  if (left.day !== right.day) return left.day - right.day;
  if (left.device === right.device) return 0;
  return left.device < right.device ? -1 : 1;
}

/** The attributes that place a table among the others. */
export interface TableLabel {
  readonly space: Space;
  readonly shelf: Shelf;
  /**
   * Number of the newest flush whose data it contains. Of two tables with the same key, the one with the higher rank
   * has the newer data.
   */
  readonly rank: number;
  /** How many times its blocks were merged on this shelf. */
  readonly level: number;
  /** Rank up to which removals were applied. The table has no data that those removals voided. */
  readonly purged: number;
  /** When its oldest data was flushed. */
  readonly sinceMs: number;
}

/**
 * An immutable list of sorted pages with one index. Tables with the same space, shelf and rank form a run, in which key
 * ranges do not overlap.
 */
export interface Table extends TableLabel {
  readonly first: BlockKey;
  readonly last: BlockKey;
  /** Sequence number of the table's first page. */
  readonly start: number;
  /** Sequence number of the table's index, which is its last record. */
  readonly index: number;
  readonly bytes: number;
  /** Total bytes that had been appended to the shelf before this table. */
  readonly offset: number;
}

/** A time range for which data may be missing. */
export interface HistoryGap {
  readonly fromMs: number;
  readonly toMs: number;
  /** `unacknowledged` means that the history did not record, but acknowledgements waited for it meanwhile. */
  readonly reason: 'not-recorded' | 'unacknowledged' | 'lost' | 'names-lost' | 'too-late';
}

/** The value of a commit: all state that a leader needs to resume. */
export interface Manifest {
  readonly format: 1;
  /** The ids of the streams. A stream that was removed and recreated has a new id. */
  readonly ids: Readonly<Partial<Record<Shelf | 'inbox', string | undefined>>>;
  /** Sequence number of the first inbox record that is not yet in the tables. */
  readonly inboxNext: number;
  /** The latest recording time among the records before `inboxNext`. */
  readonly recordedMs: number;
  /**
   * The last timestamps that `TimestampAssigner` has assigned to reports without their own. A new leader continues from
   * them, because a burst of such reports may go on after `inboxNext`.
   */
  readonly lastTimes?: LastTimes;
  /** Number of the last flush. */
  readonly rank: number;
  readonly tables: readonly Table[];
  /**
   * Removed devices, each with the rank of the flush that removed it. Listed for as long as any table may have their
   * blocks.
   */
  readonly removals: readonly (readonly [device: string, rank: number])[];
  /** Raw readings before this day may have been deleted, so only the hourly summaries are authoritative. */
  readonly goneBeforeDay: number;
  /**
   * The rank at which `goneBeforeDay` last advanced. Before that day, only tables of a higher rank have valid readings.
   * A reading in an older table may have been overwritten by one that has since been deleted.
   */
  readonly goneRank?: number;
  readonly gaps: readonly HistoryGap[];
  /** Set while removals wait for an erasure: the flush time of the first removal, and the rank of the last one. */
  readonly unerased?: { readonly sinceMs: number; readonly rank: number };
  /**
   * Set during an erasure. Records before these sequence numbers may contain data of removed devices, so all tables
   * that start there must be moved.
   */
  readonly erasesBefore?: Readonly<ByShelf>;
}

/** How far the inbox has been read. */
export type InboxPosition = Pick<Manifest, 'inboxNext' | 'recordedMs' | 'lastTimes'>;

/** The change that a flush or a job makes to the manifest. */
export interface ManifestChange {
  readonly removed?: readonly Table[];
  readonly added?: readonly Table[];
  /**
   * Tables and their copies. The copies take the position of the original in the list, because that orders tables that
   * begin with the same key.
   */
  readonly moved?: ReadonlyMap<Table, readonly Table[]>;
  /** True if `added` has the whole device list, which replaces the stored one. */
  readonly replacesNames?: boolean;
  /** True if the device list in `added` was rebuilt from the tables, which clears the `names-lost` gap. */
  readonly restoresNames?: boolean;
  /** Starts an erasure of the shelves' records up to `before`, for the removals up to `rank`. `'over'` ends it. */
  readonly erasure?: { readonly before: Readonly<ByShelf>; readonly rank: number } | 'over';
  readonly goneBeforeDay?: number;
  readonly gaps?: readonly HistoryGap[];
  readonly flush?: InboxPosition & {
    readonly rank: number;
    readonly atMs: number;
    readonly removedDevices: readonly string[];
  };
}

/** A sentinel that is lower than any real day. */
export const noDay: number = Number.MIN_SAFE_INTEGER;

/** The manifest of a new history. */
export const emptyManifest: Manifest = {
  format: 1,
  ids: {},
  inboxNext: 1,
  recordedMs: 0,
  rank: 0,
  tables: [],
  removals: [],
  goneBeforeDay: noDay,
  gaps: [],
};

/** Approximate limit on the number of gaps. Beyond it, the gaps that are closest to each other are merged. */
const gapsMax = 64;

/** Returns the manifest after a change. */
export function applyChange(manifest: Manifest, change: ManifestChange): Manifest {
  const { added = [], moved, replacesNames = false, gaps = [], goneBeforeDay = noDay, flush } = change;
  const removed = new Set(change.removed);
  const remaining = manifest.tables.filter(
    (table) => !removed.has(table) && !(replacesNames && table.space === 'names'),
  );
  const tables = [...remaining.flatMap((table) => moved?.get(table) ?? table), ...added];
  const removals = new Map(manifest.removals);
  for (const device of flush?.removedDevices ?? []) removals.set(device, flush?.rank ?? 0);
  const purgedMin = tables.reduce((min, table) => Math.min(min, table.purged), Infinity);
  const allGaps = [...manifest.gaps, ...gaps].filter((gap) => change.restoresNames !== true || !isGapOfNames(gap));
  return {
    ...applyErasure(manifest, change),
    ...(flush && { rank: flush.rank, inboxNext: flush.inboxNext, recordedMs: flush.recordedMs }),
    ...(flush?.lastTimes && { lastTimes: flush.lastTimes }),
    tables,
    // A removal can be forgotten once every table has applied it.
    removals: [...removals].filter(([, rank]) => rank > purgedMin),
    ...(goneBeforeDay > manifest.goneBeforeDay && { goneBeforeDay, goneRank: manifest.rank }),
    gaps: joinGaps(flush === undefined ? allGaps : truncateGaps(allGaps, flush.recordedMs)),
  };
}

function applyErasure(manifest: Manifest, { erasure, flush }: ManifestChange): Manifest {
  const { unerased, erasesBefore: _ended, ...withoutErasureState } = manifest;
  if (erasure === 'over') return { ...withoutErasureState, ...(unerased && { unerased }) };
  if (erasure !== undefined) {
    return {
      ...withoutErasureState,
      ...(unerased && unerased.rank > erasure.rank && { unerased }),
      erasesBefore: erasure.before,
    };
  }
  if (flush === undefined || flush.removedDevices.length === 0) return manifest;
  return { ...manifest, unerased: { sinceMs: unerased?.sinceMs ?? flush.atMs, rank: flush.rank } };
}

/**
 * Sorts gaps, and merges those with the same reason that touch. If there are too many, it also merges the closest ones.
 * The result covers every time that the input covered.
 */
export function joinGaps(gaps: readonly HistoryGap[]): readonly HistoryGap[] {
  const sorted = gaps.toSorted((left, right) =>
    left.reason === right.reason ? left.fromMs - right.fromMs : left.reason < right.reason ? -1 : 1,
  );
  const distances = sorted.map((gap, at) => {
    const previous = sorted[at - 1];
    return previous?.reason === gap.reason ? gap.fromMs - previous.toMs : Infinity;
  });
  // Gaps up to this distance are merged. It is chosen so that about `gapsMax` remain.
  const mergeDistanceMs = Math.max(0, distances.toSorted((left, right) => (left > right ? -1 : 1))[gapsMax] ?? 0);
  const joined: HistoryGap[] = [];
  for (const gap of sorted) {
    const previous = joined.at(-1);
    if (previous?.reason !== gap.reason || gap.fromMs - previous.toMs > mergeDistanceMs) joined.push(gap);
    else joined[joined.length - 1] = { ...previous, toMs: Math.max(previous.toMs, gap.toMs) };
  }
  return joined;
}

/**
 * Whether a recording gap extends more than a day past `recordedMs`, a time at which the history was recording again.
 * Such a gap was dated by a clock that has since been corrected.
 */
export function endsTooLate({ fromMs, toMs, reason }: HistoryGap, recordedMs: number): boolean {
  const isRecordingGap = reason === 'not-recorded' || reason === 'unacknowledged';
  return isRecordingGap && fromMs <= recordedMs && toMs > recordedMs + dayMs;
}

/** Truncates the gaps for which `endsTooLate` holds at `recordedMs`. */
export function truncateGaps(gaps: readonly HistoryGap[], recordedMs: number): readonly HistoryGap[] {
  return gaps.map((gap) => (endsTooLate(gap, recordedMs) ? { ...gap, toMs: recordedMs + 1 } : gap));
}

/** Returns a gap that covers whole days, including `lastDay`. */
export function gapOfDays(firstDay: number, lastDay: number, reason: HistoryGap['reason']): HistoryGap {
  return { fromMs: firstDay * dayMs, toMs: (lastDay + 1) * dayMs, reason };
}

/**
 * Returns the gap that stands for a lost device list. Until the list is rebuilt, a query that names no devices misses
 * those that have not reported since.
 */
export function gapOfNames({ recordedMs }: Manifest): HistoryGap {
  return { fromMs: 0, toMs: recordedMs + 1, reason: 'names-lost' };
}

export function isGapOfNames({ reason }: HistoryGap): boolean {
  return reason === 'names-lost';
}

/** The id of a stream, and the range of sequence numbers that it has. */
export interface StreamEnds {
  readonly id: string | undefined;
  readonly first: number;
  readonly next: number;
}

/**
 * Reconciles a manifest with the streams. Tables that they no longer have, because a stream was removed or a disk lost
 * its last records, are replaced by gaps.
 */
export function fitToStreams(manifest: Manifest, ends: Readonly<Record<Shelf | 'inbox', StreamEnds>>): Manifest {
  const isSameStream = (name: Shelf | 'inbox'): boolean => manifest.ids[name] === ends[name].id;
  const removed = manifest.tables.filter(({ shelf, start, index }) => {
    return !isSameStream(shelf) || start < ends[shelf].first || index >= ends[shelf].next;
  });
  const gaps = removed.map(({ space, first, last }) => {
    return space === 'names' ? gapOfNames(manifest) : gapOfDays(first.day, last.day, 'lost');
  });
  const { inbox, young, days, hours } = ends;
  const inboxContinues = isSameStream('inbox') && manifest.inboxNext <= inbox.next;
  const { erasesBefore } = manifest;
  return {
    ...applyChange(manifest, { removed, gaps }),
    ...(erasesBefore && { erasesBefore: byShelf((shelf) => Math.min(erasesBefore[shelf], ends[shelf].next)) }),
    ids: { inbox: inbox.id, young: young.id, days: days.id, hours: hours.id },
    inboxNext: inboxContinues ? manifest.inboxNext : inbox.first,
  };
}

/** Validates the value of a commit. Throws `incompatible` if a later release wrote it. */
export function readManifest(value: unknown): Manifest {
  if (!isManifest(value)) {
    throw new ClusterError('incompatible', 'the history was written by a later release: update this node');
  }
  // A `filler` only pads a commit, so that its stream starts a new file.
  const { filler: _filler, ...manifest } = value;
  return manifest;
}

/** A shallow check is enough, because only leaders write commits and the log has checksums. */
function isManifest(value: unknown): value is Manifest & { readonly filler?: Uint8Array } {
  return readField(value, 'format') === 1 && Array.isArray(readField(value, 'tables'));
}

/** Groups tables of one space into runs. The oldest run comes first, and the tables of each are sorted by key. */
export function tablesToRuns(tables: readonly Table[]): readonly (readonly Table[])[] {
  const sorted = tables.toSorted((left, right) => compareRuns(left, right) || compareKeys(left.first, right.first));
  const runs: Table[][] = [];
  for (const table of sorted) {
    const run = runs.at(-1);
    const previous = run?.at(-1);
    const extendsRun =
      previous !== undefined && compareRuns(previous, table) === 0 && compareKeys(previous.last, table.first) <= 0;
    if (extendsRun) run?.push(table);
    else runs.push([table]);
  }
  return runs;
}

/** Orders runs from old to new: settled runs before young ones, and then by rank. */
function compareRuns(left: Table, right: Table): number {
  return Number(left.shelf === 'young') - Number(right.shelf === 'young') || left.rank - right.rank;
}
