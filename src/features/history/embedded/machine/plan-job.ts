/** Decides what a leader merges, settles, moves and deletes next. */
import { dayOf, type Manifest, noDay, type Shelf, shelves, type Table, tablesToRuns } from './manifest.js';

/** How long a history keeps what it has. Both may be `Infinity`. */
export interface Keeping {
  readonly keepMs: number;
  readonly keepSummariesMs: number;
}

/**
 * - `merge`: runs of the same days become one, on the same shelf.
 * - `move`: each table is copied to the end of its shelf, without what was removed.
 * - `settle`: young runs of days that are over go to the shelf `days`, and readings get their hourly summaries.
 * - `expire`: tables that are too old leave.
 * - `begin-erasure`, `end-erasure`: between these two all tables move, so that no file keeps anything of removed devices.
 */
export interface Job {
  readonly kind: 'merge' | 'move' | 'settle' | 'expire' | 'begin-erasure' | 'end-erasure';
  readonly tables: readonly Table[];
}

/** What the decision depends on. */
export interface PlanState extends Keeping {
  readonly manifest: Manifest;
  readonly running: readonly Job[];
  /** The cautious time, by which data expires. */
  readonly nowMs: number;
  /** Says which days are over. While a clock is known to be behind, the cautious time would take today for the future. */
  readonly presentMs: number;
  /** Settles all days that are over, however young their tables are, and erases without a wait. */
  readonly isUrgent: boolean;
  /** A flush has written pages that no commit names yet. */
  readonly isFlushing?: boolean;
  /** Set while jobs lack space: the bytes that one may still write. */
  readonly spareBytes?: number | undefined;
  /** The dead bytes of a shelf that are not worth a move. */
  readonly slackBytes: number;
}

/** Runs of one level that are merged. A reading is written once for each level. */
export const fanIn = 8;
/**
 * The rank of the settled tables of a device that was written again. Its older blocks are void, so these need no place in the order. A
 * higher rank could pass to a merged run, and put that behind young runs of its day.
 */
export const rewrittenRank = 0;
const runningMax = 3;
/** Reports of a day still come for a while after its end. */
const graceMs = 600_000;
/** An import is settled when it pauses. A few late reports wait for others. */
const quietMs = 60_000;
const worthBytes = 256 * 1024;
const waitMaxMs = 12 * 3_600_000;
/** Every commit has all removals. */
const removalsMax = 1000;
/** An erasure writes the whole history, so one serves all removals of a day. */
const erasureWaitMs = 24 * 3_600_000;
/** Small tables move together, because each commit lists all tables. But they are on the disk twice meanwhile. */
const movedBytesMax = 4 * 1024 * 1024;
const movedTablesMax = 64;

/** The first day that must be kept. */
export function firstKeptDay(nowMs: number, keepMs: number): number {
  return Math.max(noDay, dayOf(nowMs - keepMs));
}

/** The next job that can run beside the others; `undefined` if there is nothing to do. */
export function planJob(state: PlanState): Job | undefined {
  const { manifest, running } = state;
  if (running.length >= runningMax) return undefined;
  const busy = new Set(running.flatMap(({ tables }) => tables));
  const young = manifest.tables.filter(({ shelf, space }) => shelf === 'young' && space !== 'names');
  const groups = groupBySpace(young).flatMap(groupByDays);
  // A settle reads the settled tables, so only one job at a time has to do with them.
  const isFree = running.every(({ kind, tables }) => kind !== 'settle' && tables[0]?.shelf === 'young');
  if (!isFree) return findMerge(groups, busy);
  const freeing = findFreeing(state, groups, busy);
  if (freeing !== undefined) return freeing;
  const isIdle = (group: readonly Table[]): boolean => !group.some((table) => busy.has(table));
  // Late readings need the older ones of their day. Both an expiry and the settling of a later day that is too old end those.
  const oldest = groups.find((group) => hasExpiringReadings(group, state));
  if (oldest !== undefined) return isIdle(oldest) ? { kind: 'settle', tables: oldest } : findMerge(groups, busy);
  const due = groups.find((group) => isDue(group, state) && isIdle(group));
  if (due !== undefined) return { kind: 'settle', tables: due };
  const usual = findMerge(groups, busy) ?? findExpired(state) ?? findSettledMerge(manifest);
  return usual ?? findRewrittenMerge(manifest) ?? findErasure(state, busy) ?? findMove(state, busy);
}

/** A job that waits for space must not hold up those that make some. */
function findFreeing(
  state: PlanState,
  groups: readonly (readonly Table[])[],
  busy: ReadonlySet<Table>,
): Job | undefined {
  if (state.spareBytes === undefined) return undefined;
  const expired = findExpired(state);
  if (expired !== undefined) return expired;
  // Readings have their own order, and need space for their summaries.
  const entries = groups.find(
    (group) => group[0]?.space !== 'readings' && isOutdated(group, state) && !group.some((table) => busy.has(table)),
  );
  if (entries !== undefined) return { kind: 'settle', tables: entries };
  const move = findMove(state, busy);
  return move && sumBytes(move.tables) <= state.spareBytes ? move : undefined;
}

/** True if no day of the tables is kept any more. To settle them writes at most summaries. */
export function isOutdated(tables: readonly Table[], { nowMs, keepMs }: Pick<PlanState, 'nowMs' | 'keepMs'>): boolean {
  return tables.every(({ last }) => last.day < firstKeptDay(nowMs, keepMs));
}

/** About the space that a job needs. `fileBytes` is the size of a file of the streams. */
export function findNeededBytes({ kind, tables }: Job, manifest: Manifest, fileBytes: number): number {
  if (kind === 'expire') return 0;
  if (kind === 'end-erasure') return fileBytes;
  // Readings get their summaries.
  if (kind === 'settle' && tables[0]?.space === 'readings') return 1.5 * sumBytes(tables);
  if (kind !== 'begin-erasure') return sumBytes(tables);
  // The inbox and each shelf get a filler. A moved table leaves only with the last of its files.
  const movedBytes = manifest.tables.reduce((most, { bytes }) => Math.max(most, bytes), movedBytesMax);
  return (shelves.length + 2) * fileBytes + movedBytes;
}

function groupBySpace(tables: readonly Table[]): readonly (readonly Table[])[] {
  const spaces = new Set(tables.map(({ space }) => space));
  return Array.from(spaces, (wanted) => tables.filter(({ space }) => space === wanted));
}

/** Tables of different groups have no day in common. */
function groupByDays(tables: readonly Table[]): readonly (readonly Table[])[] {
  const groups: Table[][] = [];
  let lastDay = -Infinity;
  for (const table of tables.toSorted((left, right) => left.first.day - right.first.day)) {
    if (table.first.day > lastDay) groups.push([]);
    groups.at(-1)?.push(table);
    lastDay = Math.max(lastDay, table.last.day);
  }
  return groups;
}

function hasExpiringReadings([table]: readonly Table[], { nowMs, keepMs }: PlanState): boolean {
  return table?.space === 'readings' && table.first.day < firstKeptDay(nowMs, keepMs);
}

function isDue(group: readonly Table[], { nowMs, presentMs, isUrgent }: PlanState): boolean {
  const [firstOpen, lastOpen] = [dayOf(presentMs - graceMs), dayOf(presentMs + graceMs)];
  if (group.every(({ first, last }) => first.day >= firstOpen && last.day <= lastOpen)) return false;
  // After a step of the clock, a table may seem to come from the future.
  const ages = group.map(({ sinceMs }) => Math.abs(nowMs - sinceMs));
  if (isUrgent || ages.some((ageMs) => ageMs >= waitMaxMs)) return true;
  return sumBytes(group) >= worthBytes && ages.every((ageMs) => ageMs >= quietMs);
}

function findMerge(groups: readonly (readonly Table[])[], busy: ReadonlySet<Table>): Job | undefined {
  for (const group of groups) {
    const tables = group.length < fanIn ? undefined : findNewestRuns(group, (table) => busy.has(table));
    if (tables !== undefined) return { kind: 'merge', tables };
  }
  return undefined;
}

/** The newest runs, if enough of them have the same level. No run between them is left out, or it would change its place in the order. */
function findNewestRuns(group: readonly Table[], isBarrier: (table: Table) => boolean): readonly Table[] | undefined {
  const taken: Table[] = [];
  let [level, count] = [0, 0];
  const barrier = group.reduce((most, table) => (isBarrier(table) ? Math.max(most, table.rank) : most), -1);
  for (const run of tablesToRuns(group.filter(({ rank }) => rank > barrier)).toReversed()) {
    const own = run[0]?.level ?? 0;
    if (own > level && count >= fanIn) break;
    if (own > level) [level, count] = [own, 0];
    if (own === level) count += 1;
    taken.push(...run);
  }
  return count >= fanIn ? taken : undefined;
}

/** Late reports add a small run to their day each time. */
function findSettledMerge({ tables }: Manifest): Job | undefined {
  for (const ofSpace of groupBySpace(tables.filter(({ shelf }) => shelf !== 'young'))) {
    const wide = ofSpace.filter(isWide);
    for (const group of groupByDays(ofSpace.filter((table) => !isWide(table)))) {
      if (group.length < fanIn) continue;
      const day = group[0]?.first.day ?? 0;
      const others = wide.filter(({ first, last }) => first.day <= day && day <= last.day);
      const found = findNewestRuns([...group, ...others], isWide);
      if (found !== undefined) return { kind: 'merge', tables: found };
    }
  }
  return undefined;
}

/** Each correction of a device adds a run of many days, and every question must look into each. */
function findRewrittenMerge({ tables }: Manifest): Job | undefined {
  for (const ofSpace of groupBySpace(tables.filter((table) => table.rank === rewrittenRank))) {
    for (const wanted of new Set(ofSpace.map(({ level }) => level))) {
      const ofLevel = ofSpace.filter(({ level }) => level === wanted);
      if (tablesToRuns(ofLevel).length >= fanIn) return { kind: 'merge', tables: ofLevel };
    }
  }
  return undefined;
}

function isWide({ first, last }: Table): boolean {
  return first.day !== last.day;
}

function findExpired({ manifest, nowMs, keepMs, keepSummariesMs }: PlanState): Job | undefined {
  const tables = manifest.tables.filter(({ shelf, last }) => {
    return shelf !== 'young' && last.day < firstKeptDay(nowMs, shelf === 'hours' ? keepSummariesMs : keepMs);
  });
  return tables.length === 0 ? undefined : { kind: 'expire', tables };
}

/** The oldest table of a shelf keeps all later records on the disk. It moves when most of them are dead, so moves cost less than the writes before. */
function findMove({ manifest, slackBytes }: PlanState, busy: ReadonlySet<Table>): Job | undefined {
  const candidates = shelves.flatMap((wanted) => {
    const tables = manifest.tables.filter(({ shelf }) => shelf === wanted);
    const oldest = findLeast(tables, ({ start }) => start);
    const spanBytes = endOffset(manifest, wanted) - (oldest?.offset ?? 0);
    return oldest !== undefined && spanBytes > (wanted === 'young' ? 4 : 2) * sumBytes(tables) + slackBytes
      ? [oldest]
      : [];
  });
  const stale = manifest.removals.length > removalsMax ? findLeast(manifest.tables, ({ purged }) => purged) : undefined;
  const table = [...candidates, stale].find((one) => one !== undefined && !busy.has(one));
  return table && { kind: 'move', tables: [table] };
}

function findErasure(state: PlanState, busy: ReadonlySet<Table>): Job | undefined {
  const { manifest, running, nowMs, isUrgent, isFlushing = false } = state;
  const { unerased, erasesBefore } = manifest;
  if (erasesBefore === undefined) {
    const isTime = unerased !== undefined && (isUrgent || Math.abs(nowMs - unerased.sinceMs) >= erasureWaitMs);
    // A job that began before the last removal still writes the data of that device.
    return isTime && running.length === 0 ? { kind: 'begin-erasure', tables: [] } : undefined;
  }
  const left = manifest.tables.filter(({ shelf, start }) => start < erasesBefore[shelf]);
  if (left.length === 0) return running.length === 0 && !isFlushing ? { kind: 'end-erasure', tables: [] } : undefined;
  const free = left.filter((table) => !busy.has(table));
  const tables: Table[] = [];
  // The oldest go first, so that the stream frees their space while the others move.
  for (const table of free
    .filter(({ shelf }) => shelf === free[0]?.shelf)
    .toSorted((one, other) => one.start - other.start)) {
    const isTooLarge = tables.length > 0 && sumBytes(tables) + table.bytes > movedBytesMax;
    if (isTooLarge || tables.length === movedTablesMax) break;
    tables.push(table);
  }
  return tables.length === 0 ? undefined : { kind: 'move', tables };
}

/** The bytes that a shelf has got, as far as its tables say. */
export function endOffset({ tables }: Manifest, wanted: Shelf): number {
  return tables.reduce(
    (most, { shelf, offset, bytes }) => (shelf === wanted ? Math.max(most, offset + bytes) : most),
    0,
  );
}

/** The bytes of all pages. */
export function sumBytes(tables: readonly Table[]): number {
  return tables.reduce((sum, { bytes }) => sum + bytes, 0);
}

function findLeast(tables: readonly Table[], valueOf: (table: Table) => number): Table | undefined {
  let least: Table | undefined;
  for (const table of tables) if (least === undefined || valueOf(table) < valueOf(least)) least = table;
  return least;
}

/**
 * Says whether a table ends between two days. Tables of one day can be merged and deleted by themselves. But a device with a wild clock
 * must not cause a table for each of its reports.
 */
export function endsTable(
  table: { readonly day: number; readonly bytes: number },
  nextDay: number,
  today: number,
): boolean {
  return table.bytes >= 64 * 1024 || (table.day <= today + 1 && nextDay >= today - 8);
}
