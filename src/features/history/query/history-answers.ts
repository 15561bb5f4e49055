import type { Labels } from '../../../cluster/access/scope.js';
import { boolean, data, fields, list, text } from '../../../config/kinds.js';
import { read } from '../../../config/read.js';
import type { CancelToken } from '../../../base/cancel.js';
import type { Clock } from '../../../base/clock.js';
import { ClusterError, errorText, withoutCode } from '../../../base/errors.js';
import { findTenant, toClusterName } from '../../../base/tenant-names.js';
import { finishWithPauses } from '../../../base/time/slices.js';
import { createSharedYield } from '../../../base/time/turns.js';
import { within } from '../../../base/time/waiting.js';
import { majorityMs } from '../../../base/time/cautious-time.js';
import { findLabel, toName } from '../../devices/api/device-names.js';
import type {
  HistoryAnswer,
  HistoryCorrected,
  HistoryEntry,
  HistoryInfo,
  HistoryPage,
  HistoryPoint,
  HistorySeries,
} from '../api.js';
import type { HistoryStores, NamedStore } from '../history-store.js';
import { readHeapLimit } from '../../../io/nodejs/read-heap.js';
import { AnswerBuilder } from '../machine/answer-builder.js';
import { AnswerCapacity } from '../machine/answer-capacity.js';
import { listPeriodsInSlices } from '../machine/periods.js';
import { checkAnswerCost } from '../machine/query-cost.js';
import type { WriteResult } from '../wires.js';
import { AggregateReader } from './aggregate-reader.js';
import { checkAge, checkPoint, weighPoint } from './check-point.js';
import {
  type Asking,
  chooseDevices,
  choosesAll,
  chooseStores,
  type ChosenDevices,
  productOf,
  requireDevices,
  requireStore,
  type StorePart,
  toMovedNote,
} from './choose-devices.js';
import { catchUp, noteAge, noteCutHours, toCompleteness } from './completeness.js';
import { move, removeRange } from './corrections.js';
import { type PagePlace, placeToToken, readToken } from './page-token.js';
import {
  type AskedRange,
  callerShape,
  questions,
  readEvery,
  readRange,
  readState,
  type TimeRange,
} from './questions.js';
import { type EntrySource, pageWeightMax, readEntries, readPoints, weighEntry } from './read-lists.js';

export interface AnswerDeps extends Pick<Asking, 'listDirectory' | 'changeLatest'> {
  readonly clock: Clock;
  readonly stores: HistoryStores;
  /** Returns the notes that currently apply to all histories. */
  readonly findClusterNotes?: () => readonly string[];
}

/** A query whose devices and range are resolved, and whose stores have caught up. */
interface Begun extends ChosenDevices {
  readonly asking: Asking;
  readonly range: TimeRange;
  readonly completeUntilMs: number;
}

/** Maximum number of points in one call of `write`. */
export const writtenPointsMax = 10_000;
/** Timeout of the check for earlier data in another history. It is short, because the result waits for it. */
const lookMs = 1000;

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
 * Every query starts with `#begin`, which resolves the range, waits for the stores to catch up, and selects the
 * devices. The result says up to which time it is complete, and has notes on anything that is missing or estimated.
 *
 * All state of a query is in its `Asking`. Concurrent queries share only the heap limit (`#capacity`) and the time
 * slices (`#yield`).
 */
export class HistoryAnswers {
  readonly #capacity = new AnswerCapacity(readHeapLimit());
  readonly #deps: AnswerDeps;
  readonly #yield: () => Promise<void>;

  constructor(deps: AnswerDeps) {
    this.#deps = deps;
    this.#yield = createSharedYield(deps.clock);
  }

  list(tenant: string | undefined): readonly HistoryInfo[] {
    const infos = this.#deps.stores.list(tenant).map(toInfo);
    return infos.toSorted((one, other) => (one.name < other.name ? -1 : 1));
  }

  async query(given: unknown, cancel: CancelToken): Promise<HistoryAnswer> {
    const asked = read(questions.query, given ?? {}, { of: 'a query' });
    const { zone, by, fill, properties, valuesMax } = asked;
    const aggregates = [...new Set(asked.aggregates)];
    const wanted = readRange(asked, majorityMs(this.#deps.clock));
    const [every, state] = [readEvery(asked.every, zone), readState(asked.state)];
    const periods = listPeriodsInSlices({ ...wanted, every, zone });
    const startsMs = await finishWithPauses(periods, this.#yield);
    const label = by.startsWith('label:') ? by.slice('label:'.length) : undefined;
    const { asking, range, parts, labels, completeUntilMs } = await this.#begin(asked, cancel, {
      range: wanted,
      needsLabels: label !== undefined,
      kept: 'summaries',
    });
    const isByLabel = label !== undefined || (by === 'all' && Object.keys(asked.labels ?? {}).length > 0);
    // Labels are private to each tenant, so equal labels of different tenants must form different groups.
    const namesTenants = isByLabel && new Set(chooseStores(asking.stores, asked).map(({ tenant }) => tenant)).size > 1;
    const groupOf = (device: string): string =>
      toClusterName(namesTenants ? findTenant(device) : undefined, toGroup(by, label, device, labels.get(device)));
    const groups = new Set(parts.flatMap(({ devices }) => devices.map(groupOf))).size;
    const checkCost = (series: number): void =>
      checkAnswerCost({ periods: startsMs.length, series, aggregates: aggregates.length }, valuesMax);
    checkCost(groups * (properties?.length ?? 1));
    const builder = new AnswerBuilder({ startsMs, aggregates, fill, valuesMax });
    const pause = (): Promise<void> => {
      this.#capacity.check(reader);
      return asking.pause();
    };
    const nowMs = majorityMs(this.#deps.clock);
    const plan = { ...range, properties, startsMs, aggregates, every, zone, fill, state, nowMs };
    const reader = new AggregateReader(plan, { ...asking, pause }, builder, groupOf);
    try {
      for (const { store, devices } of startsMs.length === 0 ? [] : joinParts(parts)) {
        noteCutHours(asking.notes, store, plan, nowMs);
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

  async points(given: unknown, cancel: CancelToken): Promise<HistoryPage<HistoryPoint>> {
    const asked = read(questions.points, given ?? {}, { of: 'points' });
    const place = readToken(asked.after, 'string');
    const { asking, range, parts, completeUntilMs } = await this.#begin(asked, cancel, { range: place });
    const completeness = toCompleteness(completeUntilMs, asking.notes);
    const items: HistoryPoint[] = [];
    let weight = 0;
    for await (const points of readPoints(asking, parts, { ...range, properties: asked.properties }, place)) {
      for (const point of points) {
        const last = items.at(-1);
        if (last !== undefined && (items.length === asked.limit || weight > pageWeightMax)) {
          return { items, next: placeToToken({ ...range, timeMs: last.timeMs, mark: last.device }), ...completeness };
        }
        items.push(point);
        weight += weighPoint(point);
      }
    }
    return { items, ...completeness };
  }

  /** Streams all points of a range. The first page is empty, and has the notes. */
  async *read(given: unknown, cancel: CancelToken): AsyncGenerator<HistoryPage<HistoryPoint>> {
    const asked = read(questions.read, given ?? {}, { of: 'read' });
    const { asking, range, parts, completeUntilMs } = await this.#begin(asked, cancel, {});
    yield { items: [], ...toCompleteness(completeUntilMs, asking.notes) };
    for await (const items of readPoints(asking, parts, { ...range, properties: asked.properties })) {
      yield { items, completeUntilMs };
    }
  }

  async entries(given: unknown, cancel: CancelToken): Promise<HistoryPage<HistoryEntry>> {
    const asked = read(questions.entries, given ?? {}, { of: 'entries' });
    const place = readToken(asked.after, 'number');
    const isAll = choosesAll(asked);
    const { asking, range, parts, completeUntilMs } = await this.#begin(asked, cancel, { range: place, isAll });
    const stores = chooseStores(asking.stores, asked);
    const sources = isAll ? stores.map((store) => ({ store, devices: undefined })) : joinParts(parts);
    const completeness = toCompleteness(completeUntilMs, asking.notes);
    const query = { ...range, fromMs: place?.timeMs ?? range.fromMs, kinds: asked.kinds, name: asked.name };
    const items: HistoryEntry[] = [];
    let [weight, timeMs, mark] = [0, -1, 0];
    const sorted = sources.toSorted((one, other) => (one.store.name < other.store.name ? -1 : 1));
    for await (const entry of readEntries(asking, sorted, query)) {
      if (items.length === asked.limit || weight > pageWeightMax) {
        return { items, next: placeToToken({ ...range, timeMs, mark }), ...completeness };
      }
      [timeMs, mark] = [entry.timeMs, entry.timeMs === timeMs ? mark + 1 : 1];
      if (timeMs === place?.timeMs && mark <= Number(place.mark)) continue;
      items.push(entry);
      weight += weighEntry(entry);
    }
    return { items, ...completeness };
  }

  /** Writes points. Without `skipsFaults`, one invalid point fails the whole call. */
  async write(given: unknown, cancel: CancelToken): Promise<WriteResult> {
    const { points, scope, dryRun, skipsFaults } = read(writeFields, given ?? {}, { of: 'write' });
    const asking = this.#open(cancel);
    const nowMs = majorityMs(this.#deps.clock);
    const faults: WriteResult['faults'][number][] = [];
    const byStore = new Map<string, { readonly store: NamedStore; readonly points: HistoryPoint[] }>();
    for (const [index, one] of points.entries()) {
      try {
        const point = checkPoint(one);
        const store = requireStore(asking.stores, productOf(point.device));
        checkAge(point, store, nowMs);
        if (byStore.get(store.name)?.points.push(point) === undefined) {
          byStore.set(store.name, { store, points: [point] });
        }
      } catch (cause) {
        const { code, message } = ClusterError.from(cause, 'internal');
        if (!skipsFaults) throw new ClusterError(code, `points[${index}]: ${withoutCode(message)}`, { ran: false });
        faults.push({ index, message: withoutCode(message) });
      }
      await asking.pause();
    }
    const parts = [...byStore.values()];
    const devices = parts.flatMap((part) => part.points.map(({ device }) => device));
    await requireDevices(asking, scope, devices);
    for (const part of dryRun ? [] : parts) await part.store.open().write(part.points, cancel);
    return { points: devices.length, faults };
  }

  /**
   * Deletes the data of a device from all histories of its tenant, including those that recorded its product earlier.
   */
  async remove(given: unknown, cancel: CancelToken): Promise<void> {
    const asked = read(removeFields, given ?? {}, { of: 'remove' });
    const device = toName(asked.device);
    await requireDevices(this.#open(cancel), asked.scope, [device]);
    const tenant = findTenant(device);
    const stores = this.#deps.stores.list(tenant).filter((store) => store.tenant === tenant);
    if (stores.length === 0) requireStore(this.#deps.stores, productOf(device));
    for (const store of stores) await store.open().remove(device, cancel);
  }

  removeRange(given: unknown, cancel: CancelToken): Promise<HistoryCorrected> {
    return removeRange(given, this.#open(cancel), majorityMs(this.#deps.clock));
  }

  move(given: unknown, cancel: CancelToken): Promise<HistoryCorrected> {
    return move(given, this.#open(cancel));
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

  #open(cancel: CancelToken): Asking {
    const pause = async (): Promise<void> => {
      await this.#yield();
      if (cancel.cancelled) throw new ClusterError('cancelled', 'nobody waits for the answer');
    };
    return { ...this.#deps, cancel, pause, notes: new Set(this.#deps.findClusterNotes?.()), promised: new Map() };
  }

  async #begin(asked: AskedRange, cancel: CancelToken, how: Beginning): Promise<Begun> {
    const { needsLabels, isAll = false, kept = 'readings' } = how;
    const asking = this.#open(cancel);
    const nowMs = majorityMs(this.#deps.clock);
    const { fromMs, toMs } = how.range ?? readRange(asked, nowMs);
    const range = { fromMs, toMs };
    const stores = chooseStores(asking.stores, asked);
    const completeUntilMs = await catchUp(asking, stores, { ...range, devices: asked.devices?.map(toName) }, nowMs);
    const chosen = isAll ? { parts: [], labels: new Map() } : await chooseDevices(asking, asked, needsLabels);
    // A range from 0 means all data, and needs no note. The margin of a second keeps a range such as 30d from getting a
    // note only because the query takes time.
    for (const store of fromMs > 0 ? stores : []) noteAge(asking.notes, store, kept, nowMs - fromMs - 1000);
    // A product that has not reported since it moved has no devices in its new history.
    const isSilent = chosen.parts.length === 0 && asked.product !== undefined;
    const sources = isSilent ? stores.map((store) => ({ store, devices: undefined })) : joinParts(chosen.parts);
    if (asked.history === undefined) await this.#noteMoved(asking, asked, sources, range);
    return { asking, range, completeUntilMs, ...chosen };
  }

  /** Adds a note if a product with its own history still has earlier readings in the catch-all history. */
  async #noteMoved(
    asking: Asking,
    asked: AskedRange,
    sources: readonly EntrySource[],
    range: TimeRange,
  ): Promise<void> {
    const { stores, notes, cancel } = asking;
    for (const { store, devices: known } of sources) {
      const general = stores.list(store.tenant).find(({ products, tenant }) => !products && tenant === store.tenant);
      if (general === undefined || general.name === store.name) continue;
      const look = async (): Promise<void> => {
        const devices = known ?? (await chooseDevices(asking, { ...asked, history: general.name })).parts[0]?.devices;
        if (devices === undefined) return;
        for await (const [point] of general.open().readPoints({ ...range, devices, properties: undefined }, cancel)) {
          if (point !== undefined) return void notes.add(toMovedNote(general, productOf(point.device)));
        }
      };
      await within(this.#deps.clock, lookMs, look()).catch((error: unknown) =>
        notes.add(
          `history ${general.name} may have earlier data, but has not answered: ${withoutCode(errorText(error))}`,
        ),
      );
    }
  }
}

interface Beginning {
  readonly range?: TimeRange | PagePlace | undefined;
  readonly needsLabels?: boolean;
  /** True if the query covers all devices, so that they need not be listed. */
  readonly isAll?: boolean;
  readonly kept?: 'readings' | 'summaries';
}

function toInfo({ name, products, keepMs, keepSummariesMs, database }: NamedStore): HistoryInfo {
  return { name, ...(products && { products }), keepMs, keepSummariesMs, ...(database && { database }) };
}

/** Merges the parts of each store into one, so that the store sees the whole cost of the query. */
function joinParts(parts: readonly StorePart[]): readonly StorePart[] {
  const stores = new Map(parts.map(({ store }) => [store.name, store]));
  return Array.from(stores.values(), (store) => ({
    store,
    devices: parts.flatMap((part) => (part.store.name === store.name ? part.devices : [])),
  }));
}

function toGroup(by: string, label: string | undefined, device: string, labels: Labels = {}): string {
  if (label !== undefined) return findLabel(labels, label) ?? '';
  return by === 'all' ? 'all' : device;
}
