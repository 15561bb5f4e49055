import type {
  HistoryCompleteness,
  HistoryEntry,
  HistoryPoint,
  HistoryValue,
} from '../../../src/features/history/api.ts';
import type {
  DeviceRange,
  DeviceSummaries,
  HistoryStore,
  StoreEntryQuery,
  StoreQuery,
  StoreSelection,
} from '../../../src/features/history/history-store.ts';
import type { Summary } from '../../../src/features/history/machine/summary.ts';

interface Reading {
  readonly device: string;
  readonly property: string;
  readonly timeMs: number;
  readonly value: HistoryValue;
}

/** The meaning of a store, written as plainly as possible. It shares no code with the real ones. */
export class NaiveStore implements HistoryStore {
  readonly #readings = new Map<string, Reading>();
  readonly #entries = new Map<string, HistoryEntry>();
  readonly #nowMs: () => number;

  constructor(nowMs: () => number = Date.now) {
    this.#nowMs = nowMs;
  }

  addEntries(entries: readonly HistoryEntry[]): void {
    for (const entry of entries) this.#entries.set(entryToKey(entry), entry);
  }

  async write(points: readonly HistoryPoint[]): Promise<void> {
    for (const { device, timeMs, properties } of points) {
      for (const [property, value] of Object.entries(properties)) {
        this.#readings.set(JSON.stringify([device, property, timeMs]), { device, property, timeMs, value });
      }
    }
  }

  async remove(device: string): Promise<void> {
    for (const items of [this.#readings, this.#entries]) {
      for (const [key, item] of items) if (item.device === device) items.delete(key);
    }
  }

  async removeRange({ device, ...range }: DeviceRange): Promise<void> {
    const selected = new Set(this.#select({ ...range, devices: [device] }));
    for (const [key, reading] of this.#readings) if (selected.has(reading)) this.#readings.delete(key);
  }

  async move(device: string, target: string): Promise<void> {
    const readings = [...this.#readings.values()].filter((reading) => reading.device === device);
    const entries = [...this.#entries.values()].filter((entry) => entry.device === device);
    await this.remove(device);
    for (const { timeMs, property, value } of readings) {
      await this.write([{ device: target, timeMs, properties: { [property]: value } }]);
    }
    for (const entry of entries) this.addEntries([{ ...entry, device: target }]);
  }

  async catchUp(): Promise<HistoryCompleteness> {
    return { completeUntilMs: this.#nowMs() };
  }

  async *listDevices(product: string | undefined): AsyncIterable<readonly string[]> {
    const names = new Set([...this.#readings.values(), ...this.#entries.values()].map(({ device }) => device));
    yield [...names]
      .filter((name) => name !== '' && (product === undefined || name.startsWith(`${product}/`)))
      .toSorted();
  }

  async *summarize(query: StoreQuery): AsyncIterable<readonly DeviceSummaries[]> {
    const periodOf = ({ timeMs }: Reading): number => query.startsMs.findLastIndex((startMs) => startMs <= timeMs);
    const selected = this.#select(query).filter((reading) => periodOf(reading) >= 0);
    for (const series of groupBy(selected, ({ device, property }) => JSON.stringify([device, property]))) {
      const periods = groupBy(series, periodOf);
      const [{ device, property }] = series;
      yield [
        { device, property, periods: periods.map(([first]) => periodOf(first)), summaries: periods.map(summarize) },
      ];
    }
  }

  async *readPoints(selection: StoreSelection): AsyncIterable<readonly HistoryPoint[]> {
    yield groupBy(this.#select(selection), ({ device, timeMs }) => `${timeMs} ${device}`).map((readings) => ({
      device: readings[0].device,
      timeMs: readings[0].timeMs,
      properties: Object.fromEntries(readings.map(({ property, value }) => [property, value])),
    }));
  }

  async *readEntries({ devices, fromMs, toMs, kinds, name }: StoreEntryQuery): AsyncIterable<readonly HistoryEntry[]> {
    yield [...this.#entries.values()]
      .filter((entry) => entry.timeMs >= fromMs && entry.timeMs < toMs && kinds.includes(entry.kind))
      .filter((entry) => (devices?.includes(entry.device) ?? true) && (name ?? entry.name) === entry.name)
      .toSorted((one, other) => one.timeMs - other.timeMs);
  }

  #select({ devices, fromMs, toMs, properties }: StoreSelection): Reading[] {
    return [...this.#readings.values()]
      .filter(({ device, timeMs }) => devices.includes(device) && timeMs >= fromMs && timeMs < toMs)
      .filter(({ property }) => properties?.some((path) => `${property}.`.startsWith(`${path}.`)) ?? true)
      .toSorted(
        (one, other) => devices.indexOf(one.device) - devices.indexOf(other.device) || one.timeMs - other.timeMs,
      );
  }
}

/** Entries with the same key are repetitions. */
export function entryToKey({ device, timeMs, kind, name, value }: HistoryEntry): string {
  return JSON.stringify([timeMs, device, kind, name, value]);
}

type Some<Item> = [Item, ...Item[]];

function groupBy<Item>(items: readonly Item[], keyOf: (item: Item) => unknown): Some<Item>[] {
  const groups = new Map<unknown, Some<Item>>();
  for (const item of items) {
    const key = keyOf(item);
    if (groups.get(key)?.push(item) === undefined) groups.set(key, [item]);
  }
  return [...groups.values()];
}

function summarize(readings: Some<Reading>): Summary {
  const [first] = readings;
  const last = readings.at(-1) ?? first;
  const numbers = readings.flatMap(({ value }) => {
    if (typeof value === 'string') return [];
    return [typeof value === 'boolean' ? Number(value) : value];
  });
  const [firstNumber = 0] = numbers;
  return {
    count: readings.length,
    first: first.value,
    firstMs: first.timeMs,
    last: last.value,
    lastMs: last.timeMs,
    numbers: numbers.length,
    min: numbers.reduce((least, one) => (one < least ? one : least), firstNumber),
    max: numbers.reduce((most, one) => (one > most ? one : most), firstNumber),
    sum: numbers.reduce<number>((sum, one) => sum + Number(one), 0),
    firstNumber,
    lastNumber: numbers.at(-1) ?? 0,
    increase: numbers.reduce<number>((sum, one, at) => sum + step(numbers[at - 1] ?? one, one), 0),
  };
}

function step(before: number | bigint, after: number | bigint): number {
  if (after < before) return Number(after);
  const areWhole = [before, after].every((one) => typeof one === 'bigint' || Number.isInteger(one));
  return areWhole ? Number(BigInt(after) - BigInt(before)) : Number(after) - Number(before);
}
