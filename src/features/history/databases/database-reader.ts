import type { CancelToken } from '../../../base/cancel.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { HistoryEntry, HistoryPoint, HistoryValue } from '../api.ts';
import type { DeviceSummaries, StoreEntryQuery, StoreQuery, StoreSelection } from '../history-store.ts';
import { checkResultCost } from '../machine/query-cost.ts';
import { addToSummary, startSummary, type Summary } from '../machine/summary.ts';
import { entryToKey } from './changes.ts';
import type { HistoryDatabase, Reading, Row, SummaryFilter } from './history-database.ts';
import { readByTime } from './read-by-time.ts';
import { isExactRow, readNumber, readText, rowToEntry, rowToReading, rowToSummary } from './rows.ts';
import { type Stretch, toStretches } from './stretches.ts';

/** Limits on the cost of one query in a database, in addition to the deadline of each statement. */
export const databaseLimits = {
  /** Maximum of periods times devices in one statement. */
  groupsAtOnce: 2000,
  devicesAtOnce: 100,
  /** Maximum number of summaries in the result of one statement. */
  rowsMax: 50_000,
  /** Maximum number of raw readings that the node aggregates itself, in cases where the database would not be exact. */
  readingsMax: 5_000_000,
  // Maximum number of device names in one listing.
  namesMax: 1_000_000,
} as const;

/** Runs a statement on behalf of a query. */
export type RunStatement = <Result>(statement: (database: HistoryDatabase) => Promise<Result>) => Promise<Result>;

/** Summaries by device, property and period index. */
type SummaryIndex = Map<string, Map<string, Map<number, Summary>>>;

/**
 * Runs one query of a history against its external database, as a series of statements of bounded size. `DatabaseStore`
 * creates a reader per query. A *summary* has the statistics of one property of a device in one period. A *stretch* is
 * a sequence of equally long periods, which one statement can group.
 *
 * The database computes the summaries, for a batch of devices and one stretch at a time. If a result has too many rows,
 * the statement is split in half, first by devices and then by periods. Where the database would not be exact (numbers
 * beyond 2^53, or `increase` in InfluxDB), the reader fetches the raw readings and aggregates them itself, up to
 * `databaseLimits.readingsMax` per query.
 */
export class DatabaseReader {
  readonly #runStatement: RunStatement;
  readonly #supportsIncrease: boolean;
  readonly #removed: ReadonlySet<string>;
  /** Number of raw readings that this query has needed so far. */
  #rawReadingCount = 0;
  /**
   * Counts the raw readings that the rest of the query needs, and throws if they exceed the limit. Runs once, before
   * the first raw reading is fetched.
   */
  #checkRemainingReadings: (() => Promise<void>) | undefined;

  /**
   * `supportsIncrease` is true if the database can compute the aggregate `increase`. Devices in `removed` are omitted
   * from all results.
   */
  constructor(
    runStatement: RunStatement,
    supportsIncrease: boolean,
    cancel: CancelToken,
    removed: ReadonlySet<string> = new Set(),
  ) {
    this.#removed = removed;
    this.#supportsIncrease = supportsIncrease;
    this.#runStatement = (statement) =>
      cancel.cancelled
        ? Promise.reject(new ClusterError('cancelled', 'the caller waits no longer'))
        : runStatement(statement);
  }

  async *listDevices(prefix: string): AsyncIterable<readonly string[]> {
    const { namesMax } = databaseLimits;
    const rows = await this.#runStatement((database) => database.listDevices(prefix, namesMax + 1));
    const names = new Set(rows.map((row) => readText(row['device'])));
    if (names.size > namesMax) {
      throw new ClusterError('too-large', `the history has more than ${namesMax} devices: name a product`);
    }
    // Entries that belong to no device are stored with an empty name.
    names.delete('');
    yield this.#withoutRemoved([...names]).toSorted();
  }

  async *summarize(requested: StoreQuery): AsyncIterable<readonly DeviceSummaries[]> {
    const query = { ...requested, devices: this.#withoutRemoved(requested.devices) };
    const { groupsAtOnce, devicesAtOnce } = databaseLimits;
    // `startsMs` has the start of each period. An empty list of properties selects nothing.
    const stretches = query.properties?.length === 0 ? [] : toStretches(query, groupsAtOnce);
    const devicesPerBatch = Math.max(1, Math.min(devicesAtOnce, Math.floor(groupsAtOnce / query.startsMs.length)));
    let at = 0;
    // Prepare a check that fails the query early if it needs too many raw readings in total. A query of a single
    // statement does not need it, because the result of that statement already has the number of readings.
    if (stretches.length > 1 || query.devices.length > devicesPerBatch) {
      // A counting statement scans all readings of its devices, so it normally covers no more devices than a
      // summarizing one. If all numbers must be fetched raw, however, the check ends after `readingsMax` scanned
      // readings, so larger batches are affordable.
      const devicesPerCount = this.#needsAllNumbersRaw(query) ? devicesAtOnce : devicesPerBatch;
      this.#checkRemainingReadings = () =>
        this.#checkRawReadingLimit({ ...query, devices: query.devices.slice(at) }, stretches, devicesPerCount);
    }
    for (; at < query.devices.length; at += devicesPerBatch) {
      const found: SummaryIndex = new Map();
      for (const stretch of stretches) {
        await this.#summarize({ ...query, devices: query.devices.slice(at, at + devicesPerBatch) }, stretch, found);
      }
      for (const [device, properties] of found) {
        yield Array.from(properties, ([property, byPeriod]) => {
          const sorted = [...byPeriod].toSorted(([one], [other]) => one - other);
          return {
            device,
            property,
            periods: sorted.map(([period]) => period),
            summaries: sorted.map(([, summary]) => summary),
          };
        });
      }
    }
  }

  async *readPoints(selection: StoreSelection): AsyncIterable<readonly HistoryPoint[]> {
    for (const device of selection.properties?.length === 0 ? [] : this.#withoutRemoved(selection.devices)) {
      for await (const readings of this.#readReadings(device, selection)) {
        const points = new Map<number, [string, HistoryValue][]>();
        for (const { timeMs, property, value } of readings) {
          getOrCreate(points, timeMs, () => []).push([property, value]);
        }
        yield Array.from(points, ([timeMs, pairs]) => ({
          device,
          timeMs,
          properties: Object.fromEntries(pairs.toSorted(([one], [other]) => (one < other ? -1 : 1))),
        }));
      }
    }
  }

  async *readEntries(query: StoreEntryQuery): AsyncIterable<readonly HistoryEntry[]> {
    const { devices, kinds } = query;
    if (devices?.length === 0 || kinds.length === 0) return;
    // A long list of devices would not fit into a statement, so the rows are filtered here instead.
    const requested =
      devices !== undefined && devices.length > databaseLimits.devicesAtOnce ? new Set(devices) : undefined;
    const batches = readByTime(query, async (window) => {
      const rows = await this.#runStatement((database) =>
        database.readEntries({ ...query, ...window, devices: requested ? undefined : devices }),
      );
      return rows.map((row) => rowToEntry(row, kinds));
    });
    for await (const entries of batches) {
      yield entries
        .filter(({ device }) => (requested?.has(device) ?? true) && !this.#removed.has(device))
        .toSorted(compareEntries);
    }
  }

  #withoutRemoved(devices: readonly string[]): readonly string[] {
    return devices.filter((device) => !this.#removed.has(device));
  }

  /** Resolves with `undefined` if there are too many rows for one result. */
  async #querySummaries(query: StoreQuery, stretch: Stretch): Promise<readonly Row[] | undefined> {
    const { devices, aggregates } = query;
    const needsIncrease = aggregates.includes('increase');
    const needsEnds = aggregates.includes('first') || aggregates.includes('last');
    const filter: SummaryFilter = {
      ...query,
      ...stretch,
      needsFirstAndLast: needsEnds,
      needsIncrease,
      limit: databaseLimits.rowsMax + 1,
    };
    const rows = await this.#runStatement((database) => database.summarize(filter)).catch((error: unknown) => {
      if (error instanceof ClusterError && error.code === 'too-large' && stretch.count * devices.length > 1) {
        return undefined;
      }
      throw error;
    });
    return rows === undefined || rows.length > databaseLimits.rowsMax ? undefined : rows;
  }

  #needsAllNumbersRaw({ aggregates }: StoreQuery): boolean {
    return !this.#supportsIncrease && aggregates.includes('increase');
  }

  /** Whether the database's summary can be used as it is. `numbers` is the row's count of numeric readings. */
  #isExact(row: Row, query: StoreQuery): boolean {
    return isExactRow(row) && (!this.#needsAllNumbersRaw(query) || readNumber(row['numbers']) === 0);
  }

  async #checkRawReadingLimit(
    query: StoreQuery,
    stretches: readonly Stretch[],
    devicesPerCount: number,
  ): Promise<void> {
    let readings = 0;
    for (let at = 0; at < query.devices.length; at += devicesPerCount) {
      for (const stretch of stretches) {
        readings += await this.#countRawReadings(
          { ...query, devices: query.devices.slice(at, at + devicesPerCount) },
          stretch,
        );
        if (readings > databaseLimits.readingsMax) throw tooManyReadings();
      }
    }
  }

  /**
   * Counts the raw readings that a stretch needs. It treats the stretch as one period, so the result has one row per
   * device and property.
   */
  async #countRawReadings(query: StoreQuery, stretch: Stretch): Promise<number> {
    const whole = { ...stretch, count: 1, everyMs: stretch.toMs - stretch.originMs };
    const rows = await this.#querySummaries({ ...query, aggregates: ['count'] }, whole);
    if (rows !== undefined) {
      return rows.reduce((sum, row) => (this.#isExact(row, query) ? sum : sum + readNumber(row['readings'])), 0);
    }
    const { devices } = query;
    const half = devices.length >> 1;
    // A single device with too many properties for one result is counted later, while it is summarized.
    if (half === 0) return 0;
    const first = await this.#countRawReadings({ ...query, devices: devices.slice(0, half) }, stretch);
    return first + (await this.#countRawReadings({ ...query, devices: devices.slice(half) }, stretch));
  }

  async #summarize(query: StoreQuery, stretch: Stretch, found: SummaryIndex): Promise<void> {
    const rows = await this.#querySummaries(query, stretch);
    if (rows === undefined) {
      await this.#summarizeHalves(query, stretch, found);
      return;
    }
    const inexact = new Map<string, Set<string>>();
    for (const row of rows) {
      if (this.#isExact(row, query)) continue;
      getOrCreate(inexact, readText(row['device']), () => new Set()).add(readText(row['property']));
    }
    for (const row of rows) {
      const [device, property] = [readText(row['device']), readText(row['property'])];
      if (inexact.get(device)?.has(property) === true) this.#rawReadingCount += readNumber(row['readings']);
      else periodsOf(found, device, property).set(stretch.first + readNumber(row['period']), rowToSummary(row));
    }
    if (this.#rawReadingCount > databaseLimits.readingsMax) throw tooManyReadings();
    if (inexact.size === 0) return;
    await this.#checkRemainingReadings?.();
    this.#checkRemainingReadings = undefined;
    for (const [device, properties] of inexact) await this.#summarizeRaw(device, properties, stretch, found);
  }

  /** Splits a statement whose result was too large, which happens for devices with many properties. */
  async #summarizeHalves(query: StoreQuery, stretch: Stretch, found: SummaryIndex): Promise<void> {
    const { devices } = query;
    if (devices.length > 1) {
      const half = devices.length >> 1;
      await this.#summarize({ ...query, devices: devices.slice(0, half) }, stretch, found);
      return this.#summarize({ ...query, devices: devices.slice(half) }, stretch, found);
    }
    const count = stretch.count >> 1;
    if (count === 0) {
      throw new ClusterError(
        'too-large',
        `a device has more than ${databaseLimits.rowsMax} properties: select some of them`,
      );
    }
    const middleMs = stretch.originMs + count * stretch.everyMs;
    await this.#summarize(query, { ...stretch, count, toMs: middleMs }, found);
    const collected = [...found.values()].flatMap((properties) => Array.from(properties.values()));
    // Throws `too-large` before the collected summaries can fill the heap.
    checkResultCost({ periods: collected.reduce((sum, { size }) => sum + size, 0), series: 1, aggregates: 1 });
    const secondHalf = {
      first: stretch.first + count,
      count: stretch.count - count,
      originMs: middleMs,
      fromMs: middleMs,
    };
    return this.#summarize(query, { ...stretch, ...secondHalf }, found);
  }

  /** Summarizes the given properties of a device from their raw readings. */
  async #summarizeRaw(
    device: string,
    properties: ReadonlySet<string>,
    stretch: Stretch,
    found: SummaryIndex,
  ): Promise<void> {
    for await (const readings of this.#readReadings(device, { ...stretch, properties: [...properties] })) {
      for (const { property, timeMs, value } of readings) {
        if (!properties.has(property)) continue;
        const periods = periodsOf(found, device, property);
        const period = stretch.first + Math.floor((timeMs - stretch.originMs) / stretch.everyMs);
        const summary = periods.get(period);
        if (summary === undefined) periods.set(period, startSummary(timeMs, value));
        else addToSummary(summary, timeMs, value);
      }
    }
  }

  #readReadings(device: string, selection: Omit<StoreSelection, 'devices'>): AsyncIterable<readonly Reading[]> {
    const { properties } = selection;
    return readByTime(selection, async (window) => {
      const rows = await this.#runStatement((database) =>
        database.readReadings({ ...window, devices: [device], properties }),
      );
      return rows.map((row) => rowToReading(row));
    });
  }
}

function tooManyReadings(): ClusterError {
  const what = 'long integers, or meters in InfluxDB';
  const text = `the query needs more than ${databaseLimits.readingsMax} single readings of ${what}: select fewer devices or a shorter range`;
  return new ClusterError('too-large', text);
}

function periodsOf(found: SummaryIndex, device: string, property: string): Map<number, Summary> {
  return getOrCreate(
    getOrCreate(found, device, () => new Map()),
    property,
    () => new Map(),
  );
}

function getOrCreate<Key, Value>(map: Map<Key, Value>, key: Key, create: () => NoInfer<Value>): Value {
  const value = map.get(key) ?? create();
  map.set(key, value);
  return value;
}

function compareEntries(one: HistoryEntry, other: HistoryEntry): number {
  if (one.timeMs !== other.timeMs) return one.timeMs - other.timeMs;
  return entryToKey(one) < entryToKey(other) ? -1 : 1;
}
