import { ClusterError, readField } from '../../../../base/errors.js';
import type { LastTimes } from '../../intake/own-times.js';

/** Blocks are sorted by days of UTC, which count from 1970. */
export const dayMs = 86_400_000;

/** The day that has this time. */
export function dayOf(timeMs: number): number {
  return Math.floor(timeMs / dayMs);
}

/** What the blocks of a table are. Entries are stored twice: `entries` by device, and `timeline` by time alone. `names` lists the devices. */
export type Space = 'readings' | 'hours' | 'entries' | 'timeline' | 'names';

/** The streams with pages. Data of similar age and lifetime shares one, because a stream deletes only its oldest records. */
export const shelves = ['young', 'days', 'hours'] as const;

/** See `shelves`. */
export type Shelf = (typeof shelves)[number];

/** A sequence or a size for each shelf. */
export type ByShelf = Record<Shelf, number>;

/** Asks for the number of each shelf. */
export function byShelf(valueOf: (shelf: Shelf) => number): ByShelf {
  return { young: valueOf('young'), days: valueOf('days'), hours: valueOf('hours') };
}

/** Blocks are sorted by this, and then by time. */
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

/** What says how a table relates to the others. */
export interface TableLabel {
  readonly space: Space;
  readonly shelf: Shelf;
  /** The number of the newest flush in it. Of two tables with the same key, the higher rank has the later data. */
  readonly rank: number;
  /** How often its blocks were merged on this shelf. */
  readonly level: number;
  /** It has nothing of the devices that were removed up to this rank. */
  readonly purged: number;
  /** When its oldest data was flushed. */
  readonly sinceMs: number;
}

/** Sorted pages with one index. It never changes. The tables of one space, shelf and rank are a run: they have no key in common. */
export interface Table extends TableLabel {
  readonly first: BlockKey;
  readonly last: BlockKey;
  /** The sequences of its first page and of its index, which is its last record. */
  readonly start: number;
  readonly index: number;
  readonly bytes: number;
  /** The bytes that the shelf had got before it. */
  readonly offset: number;
}

/** A time of which the history may lack something. */
export interface HistoryGap {
  readonly fromMs: number;
  readonly toMs: number;
  /** `unacknowledged` is a time without recording in which acknowledgements waited for it. */
  readonly reason: 'not-recorded' | 'unacknowledged' | 'lost' | 'names-lost' | 'too-late';
}

/** The value of a commit: all that a leader needs to go on. */
export interface Manifest {
  readonly format: 1;
  /** The ids of the streams. One that was removed and defined again has another. */
  readonly ids: Readonly<Partial<Record<Shelf | 'inbox', string | undefined>>>;
  /** The records of the inbox before this one are in the tables. */
  readonly inboxNext: number;
  /** The latest time of one of these records. */
  readonly recordedMs: number;
  /** Of the records without a time whose burst may go on behind `inboxNext`. */
  readonly lastTimes?: LastTimes;
  /** The number of the last flush. */
  readonly rank: number;
  readonly tables: readonly Table[];
  /** Devices that were removed, each with the rank of that flush, while a table may have blocks of them. */
  readonly removals: readonly (readonly [device: string, rank: number])[];
  /** Readings before this day may be deleted, so only the hourly summaries say what there was. */
  readonly goneBeforeDay: number;
  /** The rank when that day last rose. Only later tables have valid readings before it: what replaced the others may be deleted. */
  readonly goneRank?: number;
  readonly gaps: readonly HistoryGap[];
  /** Set while removals wait for an erasure: the time of the first one's flush, and the rank of the last one's. */
  readonly unerased?: { readonly sinceMs: number; readonly rank: number };
  /** Set during an erasure. The records before these may have data of removed devices, so all tables among them move. */
  readonly erasesBefore?: Readonly<ByShelf>;
}

/** How far the inbox is read. */
export type InboxPlace = Pick<Manifest, 'inboxNext' | 'recordedMs' | 'lastTimes'>;

/** What a flush or a job changes. */
export interface ManifestChange {
  readonly removed?: readonly Table[];
  readonly added?: readonly Table[];
  /** The copies of a table take its place in the list, which orders the tables that begin with the same key. */
  readonly moved?: ReadonlyMap<Table, readonly Table[]>;
  /** `added` has the whole list of devices. */
  readonly replacesNames?: boolean;
  /** That list was rebuilt from the tables, so the gap of the lost one ends. */
  readonly restoresNames?: boolean;
  /** An erasure begins with these ends of the shelves, for the removals up to this rank. Or it is over. */
  readonly erasure?: { readonly before: Readonly<ByShelf>; readonly rank: number } | 'over';
  readonly goneBeforeDay?: number;
  readonly gaps?: readonly HistoryGap[];
  readonly flush?: InboxPlace & {
    readonly rank: number;
    readonly atMs: number;
    readonly removedDevices: readonly string[];
  };
}

/** Before every day that a time can have. */
export const noDay: number = Number.MIN_SAFE_INTEGER;

/** A history that has nothing. */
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

/** Beyond it, the two gaps that are nearest to each other become one. */
const gapsMax = 64;

/** The manifest after a change. */
export function applyChange(manifest: Manifest, change: ManifestChange): Manifest {
  const { added = [], moved, replacesNames = false, gaps = [], goneBeforeDay = noDay, flush } = change;
  const removed = new Set(change.removed);
  const kept = manifest.tables.filter((table) => !removed.has(table) && !(replacesNames && table.space === 'names'));
  const tables = [...kept.flatMap((table) => moved?.get(table) ?? table), ...added];
  const removals = new Map(manifest.removals);
  for (const device of flush?.removedDevices ?? []) removals.set(device, flush?.rank ?? 0);
  const purged = tables.reduce((least, table) => Math.min(least, table.purged), Infinity);
  const allGaps = [...manifest.gaps, ...gaps].filter((gap) => change.restoresNames !== true || !isGapOfNames(gap));
  return {
    ...applyErasure(manifest, change),
    ...(flush && { rank: flush.rank, inboxNext: flush.inboxNext, recordedMs: flush.recordedMs }),
    ...(flush?.lastTimes && { lastTimes: flush.lastTimes }),
    tables,
    removals: [...removals].filter(([, rank]) => rank > purged),
    ...(goneBeforeDay > manifest.goneBeforeDay && { goneBeforeDay, goneRank: manifest.rank }),
    gaps: joinGaps(flush === undefined ? allGaps : endGaps(allGaps, flush.recordedMs)),
  };
}

function applyErasure(manifest: Manifest, { erasure, flush }: ManifestChange): Manifest {
  const { unerased, erasesBefore: _ended, ...rest } = manifest;
  if (erasure === 'over') return { ...rest, ...(unerased && { unerased }) };
  if (erasure !== undefined) {
    return { ...rest, ...(unerased && unerased.rank > erasure.rank && { unerased }), erasesBefore: erasure.before };
  }
  if (flush === undefined || flush.removedDevices.length === 0) return manifest;
  return { ...manifest, unerased: { sinceMs: unerased?.sinceMs ?? flush.atMs, rank: flush.rank } };
}

/** Sorts gaps, joins those of one reason that touch, and keeps their number small. No time leaves a gap by that. */
export function joinGaps(gaps: readonly HistoryGap[]): readonly HistoryGap[] {
  const sorted = gaps.toSorted((left, right) =>
    left.reason === right.reason ? left.fromMs - right.fromMs : left.reason < right.reason ? -1 : 1,
  );
  const distances = sorted.map((gap, at) => {
    const before = sorted[at - 1];
    return before?.reason === gap.reason ? gap.fromMs - before.toMs : Infinity;
  });
  const nearMs = Math.max(0, distances.toSorted((left, right) => (left > right ? -1 : 1))[gapsMax] ?? 0);
  const joined: HistoryGap[] = [];
  for (const gap of sorted) {
    const before = joined.at(-1);
    if (before?.reason !== gap.reason || gap.fromMs - before.toMs > nearMs) joined.push(gap);
    else joined[joined.length - 1] = { ...before, toMs: Math.max(before.toMs, gap.toMs) };
  }
  return joined;
}

/** A history that has recorded at this time records again. So a gap in its recording that ends days later was dated by a clock that has returned since. */
export function endsTooLate({ fromMs, toMs, reason }: HistoryGap, recordedMs: number): boolean {
  const isOfRecording = reason === 'not-recorded' || reason === 'unacknowledged';
  return isOfRecording && fromMs <= recordedMs && toMs > recordedMs + dayMs;
}

/** Ends the gaps that `endsTooLate` finds at this time. */
export function endGaps(gaps: readonly HistoryGap[], recordedMs: number): readonly HistoryGap[] {
  return gaps.map((gap) => (endsTooLate(gap, recordedMs) ? { ...gap, toMs: recordedMs + 1 } : gap));
}

/** The gap of whole days. */
export function gapOfDays(firstDay: number, lastDay: number, reason: HistoryGap['reason']): HistoryGap {
  return { fromMs: firstDay * dayMs, toMs: (lastDay + 1) * dayMs, reason };
}

/** The gap of a lost list of devices. Until it is rebuilt, a question that names no devices misses those that have not reported since. */
export function gapOfNames({ recordedMs }: Manifest): HistoryGap {
  return { fromMs: 0, toMs: recordedMs + 1, reason: 'names-lost' };
}

/** See `gapOfNames`. */
export function isGapOfNames({ reason }: HistoryGap): boolean {
  return reason === 'names-lost';
}

/** How a leader finds a stream. */
export interface StreamEnds {
  readonly id: string | undefined;
  readonly first: number;
  readonly next: number;
}

/** Takes out what the streams do not have, because somebody has removed one, or its disk has lost its end. */
export function fitToStreams(manifest: Manifest, ends: Readonly<Record<Shelf | 'inbox', StreamEnds>>): Manifest {
  const isSame = (name: Shelf | 'inbox'): boolean => manifest.ids[name] === ends[name].id;
  const removed = manifest.tables.filter(({ shelf, start, index }) => {
    return !isSame(shelf) || start < ends[shelf].first || index >= ends[shelf].next;
  });
  const gaps = removed.map(({ space, first, last }) => {
    return space === 'names' ? gapOfNames(manifest) : gapOfDays(first.day, last.day, 'lost');
  });
  const { inbox, young, days, hours } = ends;
  const goesOn = isSame('inbox') && manifest.inboxNext <= inbox.next;
  const { erasesBefore } = manifest;
  return {
    ...applyChange(manifest, { removed, gaps }),
    ...(erasesBefore && { erasesBefore: byShelf((shelf) => Math.min(erasesBefore[shelf], ends[shelf].next)) }),
    ids: { inbox: inbox.id, young: young.id, days: days.id, hours: hours.id },
    inboxNext: goesOn ? manifest.inboxNext : inbox.first,
  };
}

/** Checks the value of a commit. Throws `incompatible` for that of a later release. */
export function readManifest(value: unknown): Manifest {
  if (!isManifest(value)) {
    throw new ClusterError('incompatible', 'the history was written by a later release: update this node');
  }
  const { filler: _filler, ...manifest } = value;
  return manifest;
}

/** Only leaders write commits, and the log has checksums. */
function isManifest(value: unknown): value is Manifest & { readonly filler?: Uint8Array } {
  return readField(value, 'format') === 1 && Array.isArray(readField(value, 'tables'));
}

/** The runs of these tables, which have one space. The oldest comes first, and the tables of each are sorted. */
export function tablesToRuns(tables: readonly Table[]): readonly (readonly Table[])[] {
  const sorted = tables.toSorted((left, right) => compareRuns(left, right) || compareKeys(left.first, right.first));
  const runs: Table[][] = [];
  for (const table of sorted) {
    const run = runs.at(-1);
    const before = run?.at(-1);
    const goesOn =
      before !== undefined && compareRuns(before, table) === 0 && compareKeys(before.last, table.first) <= 0;
    if (goesOn) run?.push(table);
    else runs.push([table]);
  }
  return runs;
}

function compareRuns(left: Table, right: Table): number {
  return Number(left.shelf === 'young') - Number(right.shelf === 'young') || left.rank - right.rank;
}
