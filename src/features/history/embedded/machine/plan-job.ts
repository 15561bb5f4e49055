/**
 * The compaction policy of an embedded history, which is stored like an LSM tree: a pure function that chooses the
 * leader's next job.
 *
 * Data is stored in immutable *tables*. A *run* is a list of tables with disjoint key ranges, and its *rank* is the
 * number of the newest flush in it. A *space* is the kind of data in a table. A *shelf* is a stream that stores tables,
 * and can only delete its oldest records. Flushes write to the shelf `young`. *Settling* moves past days from there to
 * `days`, and writes their hourly summaries to `hours`.
 *
 * `planJob` considers, in this order:
 * 1. jobs that free disk space, if others are waiting for it;
 * 2. settling young readings whose day has left the retention;
 * 3. settling past days;
 * 4. merging young runs, expiry, and merging settled runs;
 * 5. erasure, and moving tables to reclaim the disk space of replaced (dead) data.
 *
 * Up to `runningMax` jobs run concurrently, never on the same table. At most one of them settles or works on settled
 * tables.
 */
import { dayOf, type Manifest, noDay, type Shelf, shelves, type Table, tablesToRuns } from './manifest.ts';

/** How long a history retains raw readings and hourly summaries. Both may be `Infinity`. */
export interface HistoryRetention {
  readonly keepMs: number;
  readonly keepSummariesMs: number;
}

/**
 * A unit of compaction, with its input tables.
 * - `merge`: combines runs of the same days into one, on the same shelf.
 * - `move`: copies each table to the end of its shelf, without removed data.
 * - `settle`: moves young runs of past days to the shelf `days`, and writes the hourly summaries of readings.
 * - `expire`: drops tables that are older than the retention.
 * - `begin-erasure`, `end-erasure`: between these two, all tables are moved, so that no file retains data of removed
 *   devices.
 */
export interface Job {
  readonly kind: 'merge' | 'move' | 'settle' | 'expire' | 'begin-erasure' | 'end-erasure';
  readonly tables: readonly Table[];
}

/** The input of `planJob`. */
export interface PlanState extends HistoryRetention {
  readonly manifest: Manifest;
  readonly running: readonly Job[];
  /** The time by which data expires. It comes from `cautiousMs`, so that a wrong clock does not expire data early. */
  readonly nowMs: number;
  /**
   * The best estimate of the current time, which decides which days are over. `nowMs` can lag on purpose, and today's
   * data would then seem to be from the future.
   */
  readonly presentMs: number;
  /** Settles all past days, however recent their tables are, and erases without delay. */
  readonly isUrgent: boolean;
  /** True while a flush may have written pages that no commit lists yet. */
  readonly isFlushing?: boolean;
  /** The bytes that a job may still write. Only set while jobs are waiting for disk space. */
  readonly spareBytes?: number | undefined;
  /** Dead bytes that a shelf may have without being worth a move. */
  readonly slackBytes: number;
}

/** Number of runs of one level that triggers a merge. A reading is written once per level. */
export const fanIn = 8;
/**
 * Rank of the settled tables that a rewrite (a correction of one device's data) produces. A rewrite invalidates all
 * older data of its device, so its tables need not outrank any other. The lowest rank is the safe choice: a merged run
 * gets the highest rank of its inputs, and could otherwise count as newer than young runs of the same day.
 */
export const rewrittenRank = 0;
const runningMax = 3;
/** How long after its end a day is still open, since its reports keep arriving for a while. */
const graceMs = 600_000;
/**
 * Past days are settled once their young tables have `settleBytesMin` and no new one has come for `quietMs`, as when an
 * import pauses. A few late reports instead wait for others, up to `waitMaxMs`.
 */
const quietMs = 60_000;
const settleBytesMin = 256 * 1024;
const waitMaxMs = 12 * 3_600_000;
/**
 * The manifest lists each removed device until all tables have been rewritten without it, and every commit contains
 * that list. Above this length, tables are moved to shorten it.
 */
const removalsMax = 1000;
/** Delay before an erasure. It rewrites the whole history, so all removals of a day share one. */
const erasureWaitMs = 24 * 3_600_000;
/**
 * Maximum size of the tables that one erasure job moves. Small tables move together because each commit lists all
 * tables, but they take twice their space meanwhile.
 */
const movedBytesMax = 4 * 1024 * 1024;
const movedTablesMax = 64;

/** Returns the first day that must be retained. */
export function firstRetainedDay(nowMs: number, keepMs: number): number {
  return Math.max(noDay, dayOf(nowMs - keepMs));
}

/** Returns the next job that can run alongside those that are running, or `undefined` if there is none. */
export function planJob(state: PlanState): Job | undefined {
  const { manifest, running } = state;
  if (running.length >= runningMax) return undefined;
  const busy = new Set(running.flatMap(({ tables }) => tables));
  const young = manifest.tables.filter(({ shelf, space }) => shelf === 'young' && space !== 'names');
  const groups = groupBySpace(young).flatMap(groupByDays);
  // Settling reads the settled tables, so only one job at a time may involve them.
  const maySettle = running.every(({ kind, tables }) => kind !== 'settle' && tables[0]?.shelf === 'young');
  if (!maySettle) return findMerge(groups, busy);
  const freeing = findSpaceFreeingJob(state, groups, busy);
  if (freeing !== undefined) return freeing;
  const isIdle = (group: readonly Table[]): boolean => !group.some((table) => busy.has(table));
  // Young readings whose day has left the retention come first, oldest day first. The day's hourly summaries are
  // computed from them together with the readings that are already settled. Those settled readings become invalid once
  // they expire, or once a later day outside the retention is settled, so neither may happen before.
  const oldest = groups.find((group) => hasExpiringReadings(group, state));
  if (oldest !== undefined) return isIdle(oldest) ? { kind: 'settle', tables: oldest } : findMerge(groups, busy);
  const due = groups.find((group) => isSettleDue(group, state) && isIdle(group));
  if (due !== undefined) return { kind: 'settle', tables: due };
  const routine = findMerge(groups, busy) ?? findExpired(state) ?? findSettledMerge(manifest);
  return routine ?? findRewrittenMerge(manifest) ?? findErasure(state, busy) ?? findMove(state, busy);
}

/**
 * While jobs wait for disk space, finds a job that frees some. It must take priority. Otherwise the waiting job would
 * be chosen again and again, and the space would never be freed.
 */
function findSpaceFreeingJob(
  state: PlanState,
  groups: readonly (readonly Table[])[],
  busy: ReadonlySet<Table>,
): Job | undefined {
  if (state.spareBytes === undefined) return undefined;
  const expired = findExpired(state);
  if (expired !== undefined) return expired;
  // Readings are excluded: they must be settled in their own order, and need space for their summaries.
  const outdatedGroup = groups.find(
    (group) =>
      group[0]?.space !== 'readings' && isPastRetention(group, state) && !group.some((table) => busy.has(table)),
  );
  if (outdatedGroup !== undefined) return { kind: 'settle', tables: outdatedGroup };
  const move = findMove(state, busy);
  return move && sumBytes(move.tables) <= state.spareBytes ? move : undefined;
}

/** Whether all days of the tables are outside the retention. Settling them writes at most summaries. */
export function isPastRetention(
  tables: readonly Table[],
  { nowMs, keepMs }: Pick<PlanState, 'nowMs' | 'keepMs'>,
): boolean {
  return tables.every(({ last }) => last.day < firstRetainedDay(nowMs, keepMs));
}

/** Estimates the disk space that a job needs. `fileBytes` is the size of one file of a stream. */
export function findNeededBytes({ kind, tables }: Job, manifest: Manifest, fileBytes: number): number {
  if (kind === 'expire') return 0;
  if (kind === 'end-erasure') return fileBytes;
  // Allow for the hourly summaries.
  if (kind === 'settle' && tables[0]?.space === 'readings') return 1.5 * sumBytes(tables);
  if (kind !== 'begin-erasure') return sumBytes(tables);
  // An erasure first makes the inbox and each shelf start a new file, by padding the current one. It then needs room to
  // copy the largest table, plus one file, because the old copy is freed only in whole files.
  const movedBytes = manifest.tables.reduce((max, { bytes }) => Math.max(max, bytes), movedBytesMax);
  return (shelves.length + 2) * fileBytes + movedBytes;
}

function groupBySpace(tables: readonly Table[]): readonly (readonly Table[])[] {
  const spaces = new Set(tables.map(({ space }) => space));
  return Array.from(spaces, (target) => tables.filter(({ space }) => space === target));
}

/** Groups tables so that different groups have no day in common. */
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
  return table?.space === 'readings' && table.first.day < firstRetainedDay(nowMs, keepMs);
}

function isSettleDue(group: readonly Table[], { nowMs, presentMs, isUrgent }: PlanState): boolean {
  const [firstOpen, lastOpen] = [dayOf(presentMs - graceMs), dayOf(presentMs + graceMs)];
  if (group.every(({ first, last }) => first.day >= firstOpen && last.day <= lastOpen)) return false;
  // After a clock jump, a table may seem to be from the future.
  const ages = group.map(({ sinceMs }) => Math.abs(nowMs - sinceMs));
  if (isUrgent || ages.some((ageMs) => ageMs >= waitMaxMs)) return true;
  return sumBytes(group) >= settleBytesMin && ages.every((ageMs) => ageMs >= quietMs);
}

function findMerge(groups: readonly (readonly Table[])[], busy: ReadonlySet<Table>): Job | undefined {
  for (const group of groups) {
    const tables = group.length < fanIn ? undefined : findRunsToMerge(group, (table) => busy.has(table));
    if (tables !== undefined) return { kind: 'merge', tables };
  }
  return undefined;
}

/**
 * Returns the tables of the newest runs, if `fanIn` of them have the same level, which is the number of merges that a
 * run has been through. Runs between them are included, since skipping one would change its position in the order. Only
 * runs that are newer than every table for which `isBarrier` holds are considered.
 */
function findRunsToMerge(group: readonly Table[], isBarrier: (table: Table) => boolean): readonly Table[] | undefined {
  const selected: Table[] = [];
  let [level, count] = [0, 0];
  const barrier = group.reduce((max, table) => (isBarrier(table) ? Math.max(max, table.rank) : max), -1);
  for (const run of tablesToRuns(group.filter(({ rank }) => rank > barrier)).toReversed()) {
    const runLevel = run[0]?.level ?? 0;
    if (runLevel > level && count >= fanIn) break;
    if (runLevel > level) [level, count] = [runLevel, 0];
    if (runLevel === level) count += 1;
    selected.push(...run);
  }
  return count >= fanIn ? selected : undefined;
}

/** Finds a merge of the settled runs of one day. Each batch of late reports adds a small run to its day. */
function findSettledMerge({ tables }: Manifest): Job | undefined {
  for (const ofSpace of groupBySpace(tables.filter(({ shelf }) => shelf !== 'young'))) {
    const multiDayTables = ofSpace.filter(spansSeveralDays);
    for (const group of groupByDays(ofSpace.filter((table) => !spansSeveralDays(table)))) {
      if (group.length < fanIn) continue;
      const day = group[0]?.first.day ?? 0;
      const others = multiDayTables.filter(({ first, last }) => first.day <= day && day <= last.day);
      const found = findRunsToMerge([...group, ...others], spansSeveralDays);
      if (found !== undefined) return { kind: 'merge', tables: found };
    }
  }
  return undefined;
}

/**
 * Finds a merge of the runs from rewrites. Each correction of a device adds a run that spans many days, and every query
 * must search all of them.
 */
function findRewrittenMerge({ tables }: Manifest): Job | undefined {
  for (const ofSpace of groupBySpace(tables.filter((table) => table.rank === rewrittenRank))) {
    for (const target of new Set(ofSpace.map(({ level }) => level))) {
      const ofLevel = ofSpace.filter(({ level }) => level === target);
      if (tablesToRuns(ofLevel).length >= fanIn) return { kind: 'merge', tables: ofLevel };
    }
  }
  return undefined;
}

function spansSeveralDays({ first, last }: Table): boolean {
  return first.day !== last.day;
}

function findExpired({ manifest, nowMs, keepMs, keepSummariesMs }: PlanState): Job | undefined {
  const tables = manifest.tables.filter(({ shelf, last }) => {
    return shelf !== 'young' && last.day < firstRetainedDay(nowMs, shelf === 'hours' ? keepSummariesMs : keepMs);
  });
  return tables.length === 0 ? undefined : { kind: 'expire', tables };
}

/**
 * Finds a table to move to the end of its shelf. A shelf can only delete its oldest records, so its oldest table keeps
 * all dead data after it on disk. The table is moved only when most of the shelf is dead, which keeps the cost of
 * copying small compared with the writes that produced the dead data.
 */
function findMove({ manifest, slackBytes }: PlanState, busy: ReadonlySet<Table>): Job | undefined {
  const candidates = shelves.flatMap((target) => {
    const tables = manifest.tables.filter(({ shelf }) => shelf === target);
    const oldest = findMinBy(tables, ({ start }) => start);
    const spanBytes = endOffset(manifest, target) - (oldest?.offset ?? 0);
    return oldest !== undefined && spanBytes > (target === 'young' ? 4 : 2) * sumBytes(tables) + slackBytes
      ? [oldest]
      : [];
  });
  // If the list of removed devices is too long, also move the table that has applied the fewest removals (the lowest
  // `purged`). Moving applies them, so they can be dropped from the list.
  const stale = manifest.removals.length > removalsMax ? findMinBy(manifest.tables, ({ purged }) => purged) : undefined;
  const table = [...candidates, stale].find((one) => one !== undefined && !busy.has(one));
  return table && { kind: 'move', tables: [table] };
}

function findErasure(state: PlanState, busy: ReadonlySet<Table>): Job | undefined {
  const { manifest, running, nowMs, isUrgent, isFlushing = false } = state;
  // `unerased` is set while removals wait for an erasure. `erasesBefore` is set during one, and has the sequence of
  // each shelf before which all tables must be moved.
  const { unerased, erasesBefore } = manifest;
  if (erasesBefore === undefined) {
    const isErasureDue = unerased !== undefined && (isUrgent || Math.abs(nowMs - unerased.sinceMs) >= erasureWaitMs);
    // Wait for running jobs, because one that began before the last removal still copies the removed device's data.
    return isErasureDue && running.length === 0 ? { kind: 'begin-erasure', tables: [] } : undefined;
  }
  const unmoved = manifest.tables.filter(({ shelf, start }) => start < erasesBefore[shelf]);
  if (unmoved.length === 0) {
    return running.length === 0 && !isFlushing ? { kind: 'end-erasure', tables: [] } : undefined;
  }
  const available = unmoved.filter((table) => !busy.has(table));
  const tables: Table[] = [];
  // Move the oldest tables first, so that the stream frees their space while the others are moved.
  for (const table of available
    .filter(({ shelf }) => shelf === available[0]?.shelf)
    .toSorted((one, other) => one.start - other.start)) {
    const isTooLarge = tables.length > 0 && sumBytes(tables) + table.bytes > movedBytesMax;
    if (isTooLarge || tables.length === movedTablesMax) break;
    tables.push(table);
  }
  return tables.length === 0 ? undefined : { kind: 'move', tables };
}

/** Returns the total bytes appended to a shelf, as far as its tables show. */
export function endOffset({ tables }: Manifest, target: Shelf): number {
  return tables.reduce((max, { shelf, offset, bytes }) => (shelf === target ? Math.max(max, offset + bytes) : max), 0);
}

/** Returns the total size of the tables' pages. */
export function sumBytes(tables: readonly Table[]): number {
  return tables.reduce((sum, { bytes }) => sum + bytes, 0);
}

function findMinBy(tables: readonly Table[], valueOf: (table: Table) => number): Table | undefined {
  let min: Table | undefined;
  for (const table of tables) if (min === undefined || valueOf(table) < valueOf(min)) min = table;
  return min;
}

/**
 * Whether a table should end at a day boundary. Single-day tables can be merged and deleted independently, but a device
 * with an erratic clock must not cause a table per report.
 */
export function endsTable(
  table: { readonly day: number; readonly bytes: number },
  nextDay: number,
  today: number,
): boolean {
  // A small table ends only if the boundary is near the present: between eight days ago and tomorrow.
  return table.bytes >= 64 * 1024 || (table.day <= today + 1 && nextDay >= today - 8);
}
