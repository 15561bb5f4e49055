import { ClusterError, readField } from '../../../base/errors.ts';
import { isLongInteger } from '../../../base/parse-json.ts';
import { findBusTenant, findTenant, tenantName, toClusterName } from '../../../base/tenant-names.ts';
import { countSteps, type Sliced } from '../../../base/time/slices.ts';
import { valueAt } from '../../../expression/value-at.ts';
import { findGoodValues } from '../../devices/api/device-attributes.ts';
import { findLabel } from '../../devices/api/device-names.ts';
import { isOlderValue, type ReportOrder } from '../../devices/api/machine/report-order.ts';
import { keyToMessage, type RuleEvent } from '../machine/rule-effects.ts';
import { type RulePlan, singleKey, type TotalPlan } from '../machine/rule-plan.ts';

/**
 * The fields of a rule's compiled `total` that determine which values a table holds: the topic patterns of the reports
 * (`from`), the label by which devices are grouped, and the paths of the values in a report.
 */
export type TotalInput = Pick<TotalPlan, 'from' | 'label' | 'paths'>;

/** The total of one group of devices, such as one site: the named sums, counts, minimums, maximums and averages. */
export interface Total {
  readonly properties: Readonly<Record<string, number>>;
  /** The results including recently expired values. It contains only those that differ from `properties`. */
  readonly withExpired?: Readonly<Record<string, number>>;
}

/** Totals by key. */
export type Totals = ReadonlyMap<string, Total>;

/** The row of one device. */
interface DeviceRow {
  /** Key of the total to which the device contributes. Undefined if the device has no usable value for the label. */
  key: string | undefined;
  /**
   * True once the device directory, the cluster's list of devices, has announced the device or its removal. False for a
   * device that is known only from its reports.
   */
  isListed: boolean;
  /** Time of the last removal of the device, or `-Infinity`. Reports up to this time are ignored. */
  removedMs: number;
  /**
   * The latest value of each path with its time, flattened to save memory: `[time0, value0, time1, value1, ...]`. A
   * missing value is NaN.
   */
  readonly timesAndValues: number[];
  /**
   * For each path, the position of the report that last set it among the reports of the device. A report that arrives
   * after a newer one is recognized by it, and ignored.
   */
  readonly reportOrders: (ReportOrder | undefined)[];
}

/** Units of work between two yields to the event loop. They amount to a few milliseconds. */
const workPerSlice = 20_000;
/**
 * Minimum time for which a key still gets totals after losing its last device. Its sum must be emitted as 0 at least
 * once. This time is longer than a failover, so that this also happens if the node that emits the key's totals fails
 * just then.
 */
const emptyKeyMs = 60_000;
/** Maximum length of a key, the same as for any other key of a rule. */
const keyLengthMax = 256;

/**
 * Returns the age at which a value is ignored even in `withExpired`. Without this limit, a meter that is permanently
 * gone would keep an alarm active forever.
 */
export function toForgottenMs(maxAgeMs: number): number {
  return maxAgeMs + Math.max(maxAgeMs, 3_600_000);
}

/**
 * The data behind a rule's `total`, such as the summed power of each site. It stores the latest values of every device,
 * and aggregates them when `LiveTotal` calls `sum`.
 *
 * A *path* names a value in a report, such as `power` or `phases.l1`. A *key* is a value of the label by which the
 * devices are grouped, and has one total. A value that is older than `maxAgeMs` has *expired*, and counts only in
 * `withExpired`.
 */
export class TotalTable {
  readonly #input: TotalInput;
  readonly #rows = new Map<string, DeviceRow>();
  /** Time at which each key last had a device. */
  readonly #lastDeviceMs = new Map<string, number>();
  /** First segment of each path, which is the name of a property. */
  readonly #rootProperties: readonly string[];
  /**
   * True if keys are qualified by tenant. Each tenant chooses its own labels, so a total over several tenants must
   * separate their keys.
   */
  readonly #qualifiesKeys: boolean;
  readonly #onBytes: (bytes: number) => void;

  /** @param onBytes - Called with each change in the table's memory use. It may throw to refuse a new device. */
  constructor(input: TotalInput, onBytes: (bytes: number) => void) {
    this.#input = input;
    this.#rootProperties = input.paths.map(({ path }) => path.split('.', 1)[0] ?? path);
    this.#qualifiesKeys = spansTenants(input.from);
    this.#onBytes = onBytes;
  }

  /**
   * Stores the values of a report, except where the table has newer ones. If a value is not a number, it throws after
   * storing the others.
   */
  addReport(device: string, report: unknown, timeMs: number, order?: ReportOrder): void {
    const properties = findGoodValues(report) ?? {};
    const { timesAndValues: numbers, reportOrders: orders, removedMs } = this.#getOrCreate(device);
    if (timeMs <= removedMs) return;
    let invalidPath: string | undefined;
    for (const [index, { path, needsNumber }] of this.#input.paths.entries()) {
      const value = valueAt(properties, path);
      if (isOlderValue(timeMs, numbers[2 * index] ?? 0, order, orders[index])) continue;
      if (!this.#setsPath(properties, value, index)) continue;
      orders[index] = order;
      numbers[2 * index] = timeMs;
      // A partial report does not clear the nested fields that it omits.
      if (value === null && readField(report, 'partial') === true) continue;
      // A path that is only counted need not be a number, and is stored as 1. A missing value (`null`) becomes NaN.
      const number = value === null || needsNumber ? toNumber(value) : 1;
      numbers[2 * index + 1] = number;
      if (value !== null && Number.isNaN(number)) invalidPath = path;
    }
    if (invalidPath !== undefined) {
      throw new ClusterError('handler-failed', `total: ${invalidPath} is not a number, so it is left out`);
    }
  }

  /** Records that the directory lists this device with these labels. */
  setLabels(device: string, labels: Readonly<Record<string, string>>): void {
    const { label } = this.#input;
    const row = this.#getOrCreate(device);
    // A total without a label has one group for all devices, whose key is `singleKey`.
    const value = label === undefined ? singleKey : (findLabel(labels, label) ?? '');
    const key = label !== undefined && this.#qualifiesKeys ? toClusterName(findTenant(device), value) : value;
    row.key = value === '' || key.length > keyLengthMax ? undefined : key;
    row.isListed = true;
  }

  /**
   * Clears the values of a removed device. An earlier report may still be in flight, so the table remembers the time of
   * the removal.
   */
  remove(device: string, timeMs: number): void {
    const row = this.#getOrCreate(device);
    for (let at = 1; at < row.timesAndValues.length; at += 2) row.timesAndValues[at] = Number.NaN;
    row.removedMs = timeMs;
    row.reportOrders.fill(undefined);
    row.isListed = true;
  }

  /**
   * Deletes the devices that the directory no longer lists, and those that it never listed and whose values are all
   * older than `beforeMs`.
   */
  *prune(isListed: (device: string) => boolean, beforeMs: number): Sliced<void> {
    const isSliceFull = countSteps(workPerSlice);
    for (const [device, row] of this.#rows) {
      const isOld = row.timesAndValues.every((timeMs, at) => at % 2 === 1 || timeMs < beforeMs);
      if (row.isListed ? !isListed(device) : isOld) {
        this.#rows.delete(device);
        this.#onBytes(-this.#estimateBytes(device));
      }
      if (isSliceFull(row.timesAndValues.length)) yield;
    }
  }

  /**
   * Computes the totals at `nowMs`. A key without devices gets a total only if it is in `requiredKeys`, or has recently
   * lost its last device.
   */
  *sum({ results, maxAgeMs, everyMs }: TotalPlan, nowMs: number, requiredKeys: Iterable<string> = []): Sliced<Totals> {
    const isSliceFull = countSteps(workPerSlice);
    // The accumulators (*cells*) of each key, with four numbers per path: `[count0, sum0, min0, max0, count1, ...]`.
    // `fresh` omits expired values, and `all` includes them.
    const cells = new Map<string, { readonly fresh: number[]; readonly all: number[] }>();
    const createCells = (): number[] => this.#rootProperties.flatMap(() => [0, 0, Infinity, -Infinity]);
    const getOrCreateCells = (key: string) => {
      const keyCells = cells.get(key) ?? { fresh: createCells(), all: createCells() };
      cells.set(key, keyCells);
      return keyCells;
    };
    for (const { key, timesAndValues: numbers, removedMs } of this.#rows.values()) {
      // A removed device counts again only if it has sent a value since. The times are at the even indexes.
      const isRemoved = removedMs > -Infinity && numbers.every((timeMs, at) => at % 2 === 1 || timeMs <= removedMs);
      if (key !== undefined && !isRemoved) {
        const { fresh, all } = cells.get(key) ?? getOrCreateCells(key);
        addValues(fresh, numbers, nowMs - maxAgeMs);
        addValues(all, numbers, nowMs - toForgottenMs(maxAgeMs));
      }
      if (isSliceFull(numbers.length)) yield;
    }
    const withDevices = new Set(cells.keys());
    for (const key of withDevices) this.#lastDeviceMs.set(key, nowMs);
    for (const [key, usedMs] of this.#lastDeviceMs) {
      if (nowMs - usedMs <= Math.max(everyMs, emptyKeyMs)) getOrCreateCells(key);
      else this.#lastDeviceMs.delete(key);
    }
    for (const key of requiredKeys) getOrCreateCells(key);
    const emptied = new Set([...cells.keys()].filter((key) => !withDevices.has(key)));
    if (this.#input.label === undefined) getOrCreateCells(singleKey);
    const totals = new Map<string, Total>();
    for (const [key, { fresh, all }] of cells) {
      totals.set(key, toTotal(results, toProperties(results, fresh, emptied.has(key)), all));
      if (isSliceFull(20 * results.length)) yield;
    }
    return totals;
  }

  /**
   * True if a report sets this path. A report that has the root property but not the nested field clears that field.
   */
  #setsPath(properties: object, value: unknown, index: number): boolean {
    return value !== null || Object.hasOwn(properties, this.#rootProperties[index] ?? '');
  }

  #getOrCreate(device: string): DeviceRow {
    const existing = this.#rows.get(device);
    if (existing !== undefined) return existing;
    this.#onBytes(this.#estimateBytes(device));
    const key = this.#input.label === undefined ? singleKey : undefined;
    const [numbers, orders] = [
      this.#rootProperties.flatMap(() => [0, Number.NaN]),
      this.#rootProperties.map(() => undefined),
    ];
    const row = { key, isListed: false, removedMs: -Infinity, timesAndValues: numbers, reportOrders: orders };
    this.#rows.set(device, row);
    return row;
  }

  /** Estimated heap size of a device's row, in bytes. */
  #estimateBytes(device: string): number {
    return 350 + 2 * device.length + 80 * this.#rootProperties.length;
  }
}

/** Converts a total to the report that the rest of its rule receives. */
export function totalToEvent(plan: RulePlan, key: string, timeMs: number, total: Total): RuleEvent {
  return { ...keyToMessage(plan, key), value: { timeMs, ...total } };
}

/**
 * True if the topic patterns can match several tenants, because they name several or have a wildcard for the tenant.
 */
function spansTenants(patterns: readonly string[]): boolean {
  const tenants = [...new Set(patterns.map((pattern) => findBusTenant(pattern)))];
  return tenants.length > 1 || tenants.some((tenant) => tenant !== undefined && !tenantName.pattern.test(tenant));
}

/**
 * Adds a device's values to `cells`, except those older than `oldestMs`. The device has two entries per path (time,
 * value) and `cells` has four (count, sum, minimum, maximum), so the cells of the path at index `at` start at `2 * at`.
 */
function addValues(cells: number[], numbers: readonly number[], oldestMs: number): void {
  for (let at = 0; at < numbers.length; at += 2) {
    const value = numbers[at + 1] ?? Number.NaN;
    if (Number.isNaN(value) || (numbers[at] ?? 0) < oldestMs) continue;
    cells[2 * at] = (cells[2 * at] ?? 0) + 1;
    cells[2 * at + 1] = (cells[2 * at + 1] ?? 0) + value;
    cells[2 * at + 2] = Math.min(cells[2 * at + 2] ?? value, value);
    cells[2 * at + 3] = Math.max(cells[2 * at + 3] ?? value, value);
  }
}

/**
 * Builds a total from its fresh results (`properties`) and the cells that include expired values (`all`). Counts are
 * omitted from `withExpired`: a sum is too low while a device is silent, but a count of the fresh values is still
 * correct.
 */
function toTotal(results: TotalPlan['results'], properties: Total['properties'], all: readonly number[]): Total {
  const nonCounts = results.filter(({ name, kind }) => kind !== 'count' && Object.hasOwn(properties, name));
  const differing = Object.entries(toProperties(nonCounts, all, false)).filter(
    ([name, value]) => value !== properties[name],
  );
  return differing.length === 0 ? { properties } : { properties, withExpired: Object.fromEntries(differing) };
}

/**
 * Converts cells to named results. A path without values has only a count, and an alarm treats a missing result as
 * unknown. As an exception, the sum of a key that has lost its last device (`isEmptied`) is 0.
 */
function toProperties(
  results: TotalPlan['results'],
  cells: readonly number[],
  isEmptied: boolean,
): Record<string, number> {
  const entries = results.flatMap(({ name, kind, index }) => {
    const [count = 0, sum = 0, min = 0, max = 0] = cells.slice(4 * index, 4 * index + 4);
    const isKnown = count > 0 || kind === 'count' || (kind === 'sum' && isEmptied);
    return isKnown ? [[name, { count, sum, min, max, avg: sum / count }[kind]] as const] : [];
  });
  return Object.fromEntries(entries);
}

/** Converts a reading to a finite number, or NaN. Reports carry integers above 2^53 as strings. */
function toNumber(value: unknown): number {
  const isNumber = typeof value === 'string' ? isLongInteger(value) : typeof value !== 'object';
  const number = isNumber ? Number(value) : Number.NaN;
  return Number.isFinite(number) ? number : Number.NaN;
}
