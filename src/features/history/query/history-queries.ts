/**
 * A history is the stored data of devices, and its store is the embedded storage or an external database. It has points
 * (the readings of a device at one time) and entries (events, commands, connection changes and alarms). `query` returns
 * aggregates per period, `points` and `entries` return pages of raw data, and `read` streams points.
 *
 * A result can have notes, which are messages to the user about data that is missing or estimated. A part (`StorePart`)
 * is a store with some of the selected devices whose data it has.
 */
import type { Labels } from '../../../cluster/access/scope.ts';
import { boolean, data, fields, list, text } from '../../../config/kinds.ts';
import { read } from '../../../config/read.ts';
import type { CancelToken } from '../../../base/cancel.ts';
import type { Clock } from '../../../base/clock.ts';
import { ClusterError, errorText, withoutCode } from '../../../base/errors.ts';
import { findTenant, toClusterName } from '../../../base/tenant-names.ts';
import { finishWithPauses } from '../../../base/time/slices.ts';
import { createSharedYield } from '../../../base/time/turns.ts';
import { within } from '../../../base/time/waiting.ts';
import { majorityMs } from '../../../base/time/cautious-time.ts';
import { findLabel, toName } from '../../devices/api/device-names.ts';
import type { ProductModel } from '../../devices/api/product.ts';
import type {
  HistoryAnswer,
  HistoryCorrected,
  HistoryEntry,
  HistoryInfo,
  HistoryPage,
  HistoryPoint,
  HistorySeries,
} from '../api.ts';
import type { HistoryStores, NamedStore } from '../history-store.ts';
import { readHeapLimit } from '../../../io/nodejs/read-heap.ts';
import { QueryResultBuilder } from '../machine/query-result-builder.ts';
import { QueryResultCapacity } from '../machine/query-result-capacity.ts';
import { listPeriodsInSlices } from '../machine/periods.ts';
import { checkResultCost } from '../machine/query-cost.ts';
import type { WriteResult } from '../wires.ts';
import { AggregateReader } from './aggregate-reader.ts';
import { checkAge, checkPoint, weighPoint } from './check-point.ts';
import {
  type QueryContext,
  chooseDevices,
  choosesAll,
  chooseStores,
  type ChosenDevices,
  productOf,
  requireDevices,
  requireStore,
  type StorePart,
  toMovedNote,
} from './choose-devices.ts';
import { catchUp, noteAge, noteSplitHours, toCompleteness } from './completeness.ts';
import { move, removeRange } from './corrections.ts';
import { addDeclaredPaths } from './declared-paths.ts';
import { type PagePosition, positionToToken, readToken } from './page-token.ts';
import {
  type RangeRequest,
  callerShape,
  queryFields,
  readEvery,
  readRange,
  readState,
  type TimeRange,
} from './query-fields.ts';
import { type EntrySource, pageWeightMax, readEntries, readPoints, weighEntry } from './read-lists.ts';

export interface HistoryQueriesDeps extends Pick<QueryContext, 'listDirectory' | 'changeLatest'> {
  readonly clock: Clock;
  readonly stores: HistoryStores;
  readonly findModel?: (product: string) => ProductModel | undefined;
}

/**
 * A query whose devices and range are resolved, and whose stores have caught up with the reports that they have
 * received.
 */
interface PreparedQuery extends ChosenDevices {
  readonly queryContext: QueryContext;
  readonly range: TimeRange;
  readonly completeUntilMs: number;
}

/** Maximum number of points in one call of `write`. */
export const writtenPointsMax = 10_000;
/** Timeout of the check for earlier data in another history. It is short, because the result waits for it. */
const movedCheckTimeoutMs = 1000;

const writeFields = fields({
  ...callerShape,
  points: list(data(), { required: true, max: writtenPointsMax }),
  dryRun: boolean({ defaultValue: false }),
  skipsFaults: boolean({ defaultValue: false }),
  source: text(),
});
const removeFields = fields({ ...callerShape, device: data({ required: true }) });

/**
 * Runs the queries, writes and corrections of all histories on this node. `serve-history.ts` creates it. Its inputs are
 * untrusted: each method validates them, and enforces their `scope` and `tenant`.
 *
 * Every query starts with `#prepare`, which resolves the range, waits for the stores to catch up, and selects the
 * devices. The result says up to which time it is complete, and has notes on anything that is missing or estimated.
 *
 * All state of a query is in its `QueryContext`. Concurrent queries share only the heap limit (`#capacity`) and the
 * time slices (`#yield`).
 */
export class HistoryQueries {
  readonly #capacity = new QueryResultCapacity(readHeapLimit());
  readonly #deps: HistoryQueriesDeps;
  readonly #yield: () => Promise<void>;

  constructor(deps: HistoryQueriesDeps) {
    this.#deps = deps;
    this.#yield = createSharedYield(deps.clock);
  }

  list(tenant: string | undefined): readonly HistoryInfo[] {
    const infos = this.#deps.stores.list(tenant).map(toInfo);
    return infos.toSorted((one, other) => (one.name < other.name ? -1 : 1));
  }

  async query(input: unknown, cancel: CancelToken): Promise<HistoryAnswer> {
    const request = read(queryFields.query, input ?? {}, { ownerName: 'a query' });
    const { zone, by, fill, valuesMax } = request;
    const aggregates = [...new Set(request.aggregates)];
    // `majorityMs` is the current time according to most machines of the cluster.
    const requestedRange = readRange(request, majorityMs(this.#deps.clock));
    const [every, state] = [readEvery(request.every, zone), readState(request.state)];
    const periods = listPeriodsInSlices({ ...requestedRange, every, zone });
    const startsMs = await finishWithPauses(periods, this.#yield);
    const label = by.startsWith('label:') ? by.slice('label:'.length) : undefined;
    const {
      queryContext: asking,
      range,
      parts,
      labels,
      completeUntilMs,
    } = await this.#prepare(request, cancel, {
      range: requestedRange,
      needsLabels: label !== undefined,
      retentionKind: 'summaries',
    });
    const properties = addDeclaredPaths(request.properties, parts, this.#deps.findModel);
    const isByLabel = label !== undefined || (by === 'all' && Object.keys(request.labels ?? {}).length > 0);
    // Labels are private to each tenant, so equal labels of different tenants must form different groups.
    const groupsByTenant =
      isByLabel && new Set(chooseStores(asking.stores, request).map(({ tenant }) => tenant)).size > 1;
    const groupOf = (device: string): string =>
      toClusterName(groupsByTenant ? findTenant(device) : undefined, toGroup(by, label, device, labels.get(device)));
    const groups = new Set(parts.flatMap(({ devices }) => devices.map(groupOf))).size;
    const checkCost = (series: number): void =>
      checkResultCost({ periods: startsMs.length, series, aggregates: aggregates.length }, valuesMax);
    checkCost(groups * (request.properties?.length ?? 1));
    const builder = new QueryResultBuilder({ startsMs, aggregates, fill, valuesMax });
    const pause = (): Promise<void> => {
      this.#capacity.check(reader);
      return asking.pause();
    };
    const nowMs = majorityMs(this.#deps.clock);
    const plan = { ...range, properties, startsMs, aggregates, every, zone, fill, state, nowMs };
    const reader = new AggregateReader(plan, { ...asking, pause }, builder, groupOf);
    try {
      for (const { store, devices } of startsMs.length === 0 ? [] : mergePartsByStore(parts)) {
        noteSplitHours(asking.notes, store, plan, nowMs);
        await reader.read(store, devices);
      }
      const series: HistorySeries[] = [];
      for (const one of builder.finish()) {
        series.push(one);
        await asking.pause();
      }
      return { timesMs: startsMs, series, ...toCompleteness(completeUntilMs, asking.notes) };
    } finally {
      this.#capacity.release(reader);
    }
  }

  async points(input: unknown, cancel: CancelToken): Promise<HistoryPage<HistoryPoint>> {
    const request = read(queryFields.points, input ?? {}, { ownerName: 'points' });
    const position = readToken(request.after, 'string');
    const {
      queryContext: asking,
      range,
      parts,
      completeUntilMs,
    } = await this.#prepare(request, cancel, { range: position });
    const completeness = toCompleteness(completeUntilMs, asking.notes);
    const properties = addDeclaredPaths(request.properties, parts, this.#deps.findModel);
    const items: HistoryPoint[] = [];
    let pageJsonLength = 0;
    for await (const points of readPoints(asking, parts, { ...range, properties }, position)) {
      for (const point of points) {
        const last = items.at(-1);
        if (last !== undefined && (items.length === request.limit || pageJsonLength > pageWeightMax)) {
          return {
            items,
            next: positionToToken({ ...range, timeMs: last.timeMs, mark: last.device }),
            ...completeness,
          };
        }
        items.push(point);
        pageJsonLength += weighPoint(point);
      }
    }
    return { items, ...completeness };
  }

  /** Streams all points of a range. The first page is empty, and has the notes. */
  async *read(input: unknown, cancel: CancelToken): AsyncGenerator<HistoryPage<HistoryPoint>> {
    const request = read(queryFields.read, input ?? {}, { ownerName: 'read' });
    const { queryContext: asking, range, parts, completeUntilMs } = await this.#prepare(request, cancel, {});
    yield { items: [], ...toCompleteness(completeUntilMs, asking.notes) };
    const properties = addDeclaredPaths(request.properties, parts, this.#deps.findModel);
    for await (const items of readPoints(asking, parts, { ...range, properties })) {
      yield { items, completeUntilMs };
    }
  }

  async entries(input: unknown, cancel: CancelToken): Promise<HistoryPage<HistoryEntry>> {
    const request = read(queryFields.entries, input ?? {}, { ownerName: 'entries' });
    const position = readToken(request.after, 'number');
    const isAll = choosesAll(request);
    const {
      queryContext: asking,
      range,
      parts,
      completeUntilMs,
    } = await this.#prepare(request, cancel, { range: position, selectsAllDevices: isAll });
    const stores = chooseStores(asking.stores, request);
    const sources = isAll ? stores.map((store) => ({ store, devices: undefined })) : mergePartsByStore(parts);
    const completeness = toCompleteness(completeUntilMs, asking.notes);
    const query = { ...range, fromMs: position?.timeMs ?? range.fromMs, kinds: request.kinds, name: request.name };
    const items: HistoryEntry[] = [];
    // Several entries can have the same time, so a time alone cannot say where the next page begins. `countAtTime`
    // counts the entries seen so far that have the time `timeMs`. The next page starts at that time, and skips that
    // many entries.
    let [pageJsonLength, timeMs, countAtTime] = [0, -1, 0];
    const sorted = sources.toSorted((one, other) => (one.store.name < other.store.name ? -1 : 1));
    for await (const entry of readEntries(asking, sorted, query)) {
      if (items.length === request.limit || pageJsonLength > pageWeightMax) {
        return { items, next: positionToToken({ ...range, timeMs, mark: countAtTime }), ...completeness };
      }
      [timeMs, countAtTime] = [entry.timeMs, entry.timeMs === timeMs ? countAtTime + 1 : 1];
      if (timeMs === position?.timeMs && countAtTime <= Number(position.mark)) continue;
      items.push(entry);
      pageJsonLength += weighEntry(entry);
    }
    return { items, ...completeness };
  }

  /**
   * Writes points. One invalid point fails the whole call, unless `skipsFaults` is set: invalid points are then listed
   * in the result's `faults`.
   */
  async write(input: unknown, cancel: CancelToken): Promise<WriteResult> {
    const { points, scope, dryRun, skipsFaults } = read(writeFields, input ?? {}, { ownerName: 'write' });
    const context = this.#createContext(cancel);
    const nowMs = majorityMs(this.#deps.clock);
    const errors: WriteResult['faults'][number][] = [];
    const byStore = new Map<string, { readonly store: NamedStore; readonly points: HistoryPoint[] }>();
    for (const [index, one] of points.entries()) {
      try {
        const point = checkPoint(one);
        const store = requireStore(context.stores, productOf(point.device));
        checkAge(point, store, nowMs);
        // Append the point to the list of its store, or create that list.
        if (byStore.get(store.name)?.points.push(point) === undefined) {
          byStore.set(store.name, { store, points: [point] });
        }
      } catch (cause) {
        const { code, message } = ClusterError.from(cause, 'internal');
        if (!skipsFaults) throw new ClusterError(code, `points[${index}]: ${withoutCode(message)}`, { ran: false });
        errors.push({ index, message: withoutCode(message) });
      }
      await context.pause();
    }
    const parts = [...byStore.values()];
    const devices = parts.flatMap((part) => part.points.map(({ device }) => device));
    await requireDevices(context, scope, devices);
    for (const part of dryRun ? [] : parts) await part.store.open().write(part.points, cancel);
    return { points: devices.length, faults: errors };
  }

  /**
   * Deletes the data of a device from all histories of its tenant, including those that recorded its product earlier.
   */
  async remove(input: unknown, cancel: CancelToken): Promise<void> {
    const request = read(removeFields, input ?? {}, { ownerName: 'remove' });
    const device = toName(request.device);
    await requireDevices(this.#createContext(cancel), request.scope, [device]);
    const tenant = findTenant(device);
    const stores = this.#deps.stores.list(tenant).filter((store) => store.tenant === tenant);
    // This throws `not-found`, because no history records the product.
    if (stores.length === 0) requireStore(this.#deps.stores, productOf(device));
    for (const store of stores) await store.open().remove(device, cancel);
  }

  removeRange(input: unknown, cancel: CancelToken): Promise<HistoryCorrected> {
    return removeRange(input, this.#createContext(cancel), majorityMs(this.#deps.clock));
  }

  move(input: unknown, cancel: CancelToken): Promise<HistoryCorrected> {
    return move(input, this.#createContext(cancel));
  }

  /** Compacts the histories one at a time, so that the disks need little free space. Resolves with their names. */
  async compact(cancel: CancelToken): Promise<readonly string[]> {
    const names: string[] = [];
    for (const named of this.#deps.stores.list(undefined)) {
      const store = named.open();
      if (store.compact === undefined) continue;
      await store.compact(cancel);
      names.push(named.name);
    }
    return names.toSorted();
  }

  #createContext(cancel: CancelToken): QueryContext {
    const pause = async (): Promise<void> => {
      await this.#yield();
      if (cancel.cancelled) throw new ClusterError('cancelled', 'nobody waits for the result');
    };
    return { ...this.#deps, cancel, pause, notes: new Set(), promised: new Map() };
  }

  async #prepare(request: RangeRequest, cancel: CancelToken, options: PrepareOptions): Promise<PreparedQuery> {
    const { needsLabels, selectsAllDevices: isAll = false, retentionKind: kept = 'readings' } = options;
    const context = this.#createContext(cancel);
    const nowMs = majorityMs(this.#deps.clock);
    const { fromMs, toMs } = options.range ?? readRange(request, nowMs);
    const range = { fromMs, toMs };
    const stores = chooseStores(context.stores, request);
    const completeUntilMs = await catchUp(context, stores, { ...range, devices: request.devices?.map(toName) }, nowMs);
    const chosen = isAll ? { parts: [], labels: new Map() } : await chooseDevices(context, request, needsLabels);
    // Add a note if the range begins before the oldest data that a store retains. A range from 0 means all data, and
    // needs no note. Time has passed since the range was resolved, so without the margin of a second, a query for the
    // last 30 days would get the note from a history that retains exactly 30 days.
    for (const store of fromMs > 0 ? stores : []) noteAge(context.notes, store, kept, nowMs - fromMs - 1000);
    // A product can be reassigned to another history. Until one of its devices reports again, the query may select no
    // devices, although the old history has their data. `devices: undefined` makes `#noteMoved` look for the devices in
    // the old history.
    const hasNoDevices = chosen.parts.length === 0 && request.product !== undefined;
    const sources = hasNoDevices
      ? stores.map((store) => ({ store, devices: undefined }))
      : mergePartsByStore(chosen.parts);
    if (request.history === undefined) await this.#noteMoved(context, request, sources, range);
    return { queryContext: context, range, completeUntilMs, ...chosen };
  }

  /**
   * Adds a note if a product with its own history still has earlier readings in the catch-all history, which records
   * all products that no other history lists.
   */
  async #noteMoved(
    context: QueryContext,
    request: RangeRequest,
    sources: readonly EntrySource[],
    range: TimeRange,
  ): Promise<void> {
    const { stores, notes, cancel } = context;
    for (const { store, devices: knownDevices } of sources) {
      const catchAll = stores.list(store.tenant).find(({ products, tenant }) => !products && tenant === store.tenant);
      if (catchAll === undefined || catchAll.name === store.name) continue;
      const checkMoved = async (): Promise<void> => {
        const devices =
          knownDevices ?? (await chooseDevices(context, { ...request, history: catchAll.name })).parts[0]?.devices;
        if (devices === undefined) return;
        for await (const [point] of catchAll.open().readPoints({ ...range, devices, properties: undefined }, cancel)) {
          if (point !== undefined) {
            notes.add(toMovedNote(catchAll, productOf(point.device)));
            return;
          }
        }
      };
      await within(this.#deps.clock, movedCheckTimeoutMs, checkMoved()).catch((error: unknown) =>
        notes.add(
          `history ${catchAll.name} may have earlier data, but has not answered: ${withoutCode(errorText(error))}`,
        ),
      );
    }
  }
}

interface PrepareOptions {
  readonly range?: TimeRange | PagePosition | undefined;
  readonly needsLabels?: boolean;
  /** True if the query covers all devices, so that they need not be listed. */
  readonly selectsAllDevices?: boolean;
  /**
   * Whether the query reads single readings (the default) or hourly summaries. They have different retention periods,
   * and the result gets a note if the range begins before the one that applies.
   */
  readonly retentionKind?: 'readings' | 'summaries';
}

function toInfo({ name, products, keepMs, keepSummariesMs, database }: NamedStore): HistoryInfo {
  return { name, ...(products && { products }), keepMs, keepSummariesMs, ...(database && { database }) };
}

/** Merges the parts of each store into one, so that the store sees the whole cost of the query. */
function mergePartsByStore(parts: readonly StorePart[]): readonly StorePart[] {
  const stores = new Map(parts.map(({ store }) => [store.name, store]));
  return Array.from(stores.values(), (store) => ({
    store,
    devices: parts.flatMap((part) => (part.store.name === store.name ? part.devices : [])),
  }));
}

/** Returns the group of a device in the result. Devices that lack the label form the group `''`. */
function toGroup(by: string, label: string | undefined, device: string, labels: Labels = {}): string {
  if (label !== undefined) return findLabel(labels, label) ?? '';
  return by === 'all' ? 'all' : device;
}
