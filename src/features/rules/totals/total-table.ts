import { ClusterError, readField } from '../../../base/errors.js';
import { isLongInteger } from '../../../base/parse-json.js';
import { findBusTenant, findTenant, tenantName, toClusterName } from '../../../base/tenant-names.js';
import { countSteps, type Sliced } from '../../../base/time/slices.js';
import { valueAt } from '../../../expression/value-at.js';
import { findGoodValues } from '../../devices/api/device-facts.js';
import { findLabel } from '../../devices/api/device-names.js';
import { isOlderValue, type ReportOrder } from '../../devices/api/machine/report-order.js';
import { keyToMessage, type RuleEvent } from '../machine/rule-effects.js';
import { type RulePlan, singleKey, type TotalPlan } from '../machine/rule-plan.js';

/** What decides which values a table holds. */
export type TotalInput = Pick<TotalPlan, 'from' | 'label' | 'paths'>;

/** The results of one key. */
export interface Total {
  readonly properties: Readonly<Record<string, number>>;
  /** The results that would be different with the values that have expired lately. */
  readonly withExpired?: Readonly<Record<string, number>>;
}

/** Each total by its key. */
export type Totals = ReadonlyMap<string, Total>;

interface Member {
  /** `undefined` without the label. */
  key: string | undefined;
  /** The directory has known it. */
  isListed: boolean;
  removedMs: number;
  /** For each path its time, and its value or NaN. */
  readonly numbers: number[];
  /** For each path. */
  readonly orders: (ReportOrder | undefined)[];
}

/** Some milliseconds of work. */
const stepsPerSlice = 20_000;
/** Longer than a takeover, so that some node says that the total is 0. */
const emptyKeyMs = 60_000;
/** That of every key of a rule. */
const keyLengthMax = 256;

/** The age at which a value no longer counts even as an expired one. Without it, a meter that is gone for good would hold an alarm for ever. */
export function toForgottenMs(maxAgeMs: number): number {
  return maxAgeMs + Math.max(maxAgeMs, 3_600_000);
}

/** The latest values that the totals of a rule need, for each device. */
export class TotalTable {
  readonly #input: TotalInput;
  readonly #members = new Map<string, Member>();
  /** When each key last had a device. */
  readonly #usedMs = new Map<string, number>();
  /** The property that each path begins with. */
  readonly #roots: readonly string[];
  /** Each tenant chooses its own labels, so a total over several tenants keeps their keys apart. */
  readonly #namesTenants: boolean;
  readonly #onBytes: (bytes: number) => void;

  /** `onBytes` hears of each change of its memory, and throws to refuse a device. */
  constructor(input: TotalInput, onBytes: (bytes: number) => void) {
    this.#input = input;
    this.#roots = input.paths.map(({ path }) => path.split('.', 1)[0] ?? path);
    this.#namesTenants = spansTenants(input.from);
    this.#onBytes = onBytes;
  }

  /** A value replaces one that is not newer. Throws for a value that is no number, after it has taken the others. */
  take(device: string, report: unknown, timeMs: number, order?: ReportOrder): void {
    const properties = findGoodValues(report) ?? {};
    const { numbers, orders, removedMs } = this.#open(device);
    if (timeMs <= removedMs) return;
    let wrong: string | undefined;
    for (const [index, { path, needsNumber }] of this.#input.paths.entries()) {
      const value = valueAt(properties, path);
      if (isOlderValue(timeMs, numbers[2 * index] ?? 0, order, orders[index])) continue;
      if (!this.#isNamed(properties, value, index)) continue;
      orders[index] = order;
      numbers[2 * index] = timeMs;
      if (value === null && readField(report, 'partial') === true) continue;
      const number = value === null || needsNumber ? toNumber(value) : 1;
      numbers[2 * index + 1] = number;
      if (value !== null && Number.isNaN(number)) wrong = path;
    }
    if (wrong !== undefined) {
      throw new ClusterError('handler-failed', `total: ${wrong} is not a number, so it is left out`);
    }
  }

  /** The directory has this device, with these labels. */
  setLabels(device: string, labels: Readonly<Record<string, string>>): void {
    const { label } = this.#input;
    const member = this.#open(device);
    const value = label === undefined ? singleKey : (findLabel(labels, label) ?? '');
    const key = label !== undefined && this.#namesTenants ? toClusterName(findTenant(device), value) : value;
    member.key = value === '' || key.length > keyLengthMax ? undefined : key;
    member.isListed = true;
  }

  /** A report from before the removal may still be on its way, so the table remembers its time. */
  remove(device: string, timeMs: number): void {
    const member = this.#open(device);
    for (let at = 1; at < member.numbers.length; at += 2) member.numbers[at] = Number.NaN;
    member.removedMs = timeMs;
    member.orders.fill(undefined);
    member.isListed = true;
  }

  /** Forgets the devices that the directory has lost, and those that it never had and whose values are older than `beforeMs`. */
  *prune(isListed: (device: string) => boolean, beforeMs: number): Sliced<void> {
    const isFull = countSteps(stepsPerSlice);
    for (const [device, member] of this.#members) {
      const isOld = member.numbers.every((timeMs, at) => at % 2 === 1 || timeMs < beforeMs);
      if (member.isListed ? !isListed(device) : isOld) {
        this.#members.delete(device);
        this.#onBytes(-this.#weigh(device));
      }
      if (isFull(member.numbers.length)) yield;
    }
  }

  /** The totals at a time. The `known` keys get one also if they have no device, and so does a key that has just lost its last one. */
  *sum({ results, maxAgeMs, everyMs }: TotalPlan, nowMs: number, known: Iterable<string> = []): Sliced<Totals> {
    const isFull = countSteps(stepsPerSlice);
    const cells = new Map<string, { readonly fresh: number[]; readonly all: number[] }>();
    const createCells = (): number[] => this.#roots.flatMap(() => [0, 0, Infinity, -Infinity]);
    const open = (key: string) => {
      const own = cells.get(key) ?? { fresh: createCells(), all: createCells() };
      cells.set(key, own);
      return own;
    };
    for (const { key, numbers, removedMs } of this.#members.values()) {
      const isGone = removedMs > -Infinity && numbers.every((timeMs, at) => at % 2 === 1 || timeMs <= removedMs);
      if (key !== undefined && !isGone) {
        const { fresh, all } = cells.get(key) ?? open(key);
        addValues(fresh, numbers, nowMs - maxAgeMs);
        addValues(all, numbers, nowMs - toForgottenMs(maxAgeMs));
      }
      if (isFull(numbers.length)) yield;
    }
    const withDevices = new Set(cells.keys());
    for (const key of withDevices) this.#usedMs.set(key, nowMs);
    for (const [key, usedMs] of this.#usedMs) {
      if (nowMs - usedMs <= Math.max(everyMs, emptyKeyMs)) open(key);
      else this.#usedMs.delete(key);
    }
    for (const key of known) open(key);
    const emptied = new Set([...cells.keys()].filter((key) => !withDevices.has(key)));
    if (this.#input.label === undefined) open(singleKey);
    const totals = new Map<string, Total>();
    for (const [key, { fresh, all }] of cells) {
      totals.set(key, toTotal(results, toProperties(results, fresh, emptied.has(key)), all));
      if (isFull(20 * results.length)) yield;
    }
    return totals;
  }

  /** A report that has the property without the field below it replaces that field too. */
  #isNamed(properties: object, value: unknown, index: number): boolean {
    return value !== null || Object.hasOwn(properties, this.#roots[index] ?? '');
  }

  #open(device: string): Member {
    const known = this.#members.get(device);
    if (known !== undefined) return known;
    this.#onBytes(this.#weigh(device));
    const key = this.#input.label === undefined ? singleKey : undefined;
    const [numbers, orders] = [this.#roots.flatMap(() => [0, Number.NaN]), this.#roots.map(() => undefined)];
    const member = { key, isListed: false, removedMs: -Infinity, numbers, orders };
    this.#members.set(device, member);
    return member;
  }

  #weigh(device: string): number {
    return 350 + 2 * device.length + 80 * this.#roots.length;
  }
}

/** A total as the report that the rest of its rule gets. */
export function totalToEvent(plan: RulePlan, key: string, timeMs: number, total: Total): RuleEvent {
  return { ...keyToMessage(plan, key), value: { timeMs, ...total } };
}

function spansTenants(patterns: readonly string[]): boolean {
  const tenants = [...new Set(patterns.map((pattern) => findBusTenant(pattern)))];
  return tenants.length > 1 || tenants.some((tenant) => tenant !== undefined && !tenantName.pattern.test(tenant));
}

/** `cells` has the count, the sum, the minimum and the maximum of each path. */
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

/** `all` are the cells with the expired values. A count says how many values are fresh, so it is exact. */
function toTotal(results: TotalPlan['results'], properties: Total['properties'], all: readonly number[]): Total {
  const doubtful = results.filter(({ name, kind }) => kind !== 'count' && Object.hasOwn(properties, name));
  const others = Object.entries(toProperties(doubtful, all, false)).filter(([name, one]) => one !== properties[name]);
  return others.length === 0 ? { properties } : { properties, withExpired: Object.fromEntries(others) };
}

/** Without values there is only a count, and an alarm takes a missing field for unknown. But the sum of a key that has lost its last device is 0. */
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

/** An integer above 2^53 is a text in reports. */
function toNumber(value: unknown): number {
  const isNumber = typeof value === 'string' ? isLongInteger(value) : typeof value !== 'object';
  const number = isNumber ? Number(value) : Number.NaN;
  return Number.isFinite(number) ? number : Number.NaN;
}
