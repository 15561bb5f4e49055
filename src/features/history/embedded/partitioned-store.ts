import { must } from '../../../base/assert.ts';
import type { CancelToken } from '../../../base/cancel.ts';
import type { HistoryEntry, HistoryPoint } from '../api.ts';
import type {
  DeviceRange,
  DeviceSummaries,
  HistoryStore,
  StoreCompleteness,
  StoreEntryQuery,
  StoreQuery,
  StoreRange,
  StoreSelection,
} from '../history-store.ts';
import { mergeBatches } from './merge-batches.ts';
import type { EmbeddedStore } from './embedded-store.ts';
import { compareEntries } from './shapes.ts';

/**
 * Routes requests to the partitions of an embedded history, and merges their results. Each partition has some of the
 * devices, and its own streams and leader. A query fails if any partition that it needs fails.
 */
export class PartitionedStore implements HistoryStore {
  readonly #partitions: readonly EmbeddedStore[];
  readonly #indexOf: (device: string) => number;

  constructor(partitions: readonly EmbeddedStore[], indexOf: (device: string) => number) {
    this.#partitions = partitions;
    this.#indexOf = indexOf;
  }

  /**
   * Returns how complete a query will be. The read methods get the result back as `promised`, and pass each partition
   * its own part.
   */
  async catchUp(
    range: Pick<StoreRange, 'fromMs' | 'toMs'>,
    cancel: CancelToken,
    devices: readonly string[] = [],
  ): Promise<StoreCompleteness> {
    const needed = new Set(devices.map(this.#indexOf));
    const partitions = await Promise.all(
      this.#partitions.map(async (store, index) =>
        needed.size === 0 || needed.has(index) ? store.catchUp(range, cancel) : undefined,
      ),
    );
    const results = partitions.filter((result) => result !== undefined);
    const completeUntilMs = Math.min(...results.map((result) => result.completeUntilMs));
    const notes = [...new Set(results.flatMap((result) => result.notes ?? []))];
    return { completeUntilMs, partitions, ...(notes.length > 0 && { notes }) };
  }

  listDevices(
    product: string | undefined,
    cancel: CancelToken,
    promised?: StoreCompleteness,
  ): AsyncIterable<readonly string[]> {
    const lists = this.#partitions.map((store, at) => store.listDevices(product, cancel, promised?.partitions?.[at]));
    return mergeBatches(lists, (one, other) => one < other);
  }

  /** Merges by device name, because the order of the devices determines how a sum over them is rounded. */
  summarize(
    query: StoreQuery,
    cancel: CancelToken,
    promised?: StoreCompleteness,
  ): AsyncIterable<readonly DeviceSummaries[]> {
    const lists = this.#split(query.devices, String).map(([index, devices]) => {
      // `costFactor` scales the partition's cost estimate up to the whole query, to which the limits apply.
      const partitionQuery = { ...query, devices, costFactor: query.devices.length / devices.length };
      return this.#partitionAt(index).summarize(partitionQuery, cancel, promised?.partitions?.[index]);
    });
    return mergeBatches(lists, hasEarlierDevice);
  }

  readPoints(
    selection: StoreSelection,
    cancel: CancelToken,
    promised?: StoreCompleteness,
  ): AsyncIterable<readonly HistoryPoint[]> {
    const lists = this.#split(selection.devices, String).map(([index, devices]) =>
      this.#partitionAt(index).readPoints({ ...selection, devices }, cancel, promised?.partitions?.[index]),
    );
    return mergeBatches(lists, hasEarlierDevice);
  }

  readEntries(
    query: StoreEntryQuery,
    cancel: CancelToken,
    promised?: StoreCompleteness,
  ): AsyncIterable<readonly HistoryEntry[]> {
    const parts =
      query.devices === undefined
        ? this.#partitions.map((_store, index) => [index, undefined] as const)
        : this.#split(query.devices, String);
    const lists = parts.map(([index, devices]) =>
      this.#partitionAt(index).readEntries({ ...query, devices }, cancel, promised?.partitions?.[index]),
    );
    return mergeBatches(lists, (one, other) => compareEntries(one, other) < 0);
  }

  async write(points: readonly HistoryPoint[], cancel: CancelToken): Promise<void> {
    const parts = this.#split(points, ({ device }) => device);
    await Promise.all(parts.map(([index, partitionPoints]) => this.#partitionAt(index).write(partitionPoints, cancel)));
  }

  remove(device: string): Promise<void> {
    return this.#partitionAt(this.#indexOf(device)).remove(device);
  }

  removeRange(range: DeviceRange, cancel: CancelToken): Promise<void> {
    return this.#partitionAt(this.#indexOf(range.device)).removeRange(range, cancel);
  }

  move(source: string, target: string, cancel: CancelToken): Promise<void> {
    const [from, to] = [this.#indexOf(source), this.#indexOf(target)];
    return this.#partitionAt(from).rewrite({ source, target, ...(to !== from && { to }) }, cancel);
  }

  /** Compacts one partition at a time, so that little spare disk space is needed. */
  async compact(cancel: CancelToken): Promise<void> {
    for (const store of this.#partitions) await store.compact(cancel);
  }

  #partitionAt(index: number): EmbeddedStore {
    return must(this.#partitions[index], 'a partition');
  }

  /** Groups items by partition index, preserving their order. Partitions without items are omitted. */
  #split<Item>(items: readonly Item[], deviceOf: (item: Item) => string): readonly (readonly [number, Item[]])[] {
    const parts = new Map<number, Item[]>();
    for (const item of items) {
      const index = this.#indexOf(deviceOf(item));
      if (parts.get(index)?.push(item) === undefined) parts.set(index, [item]);
    }
    return [...parts];
  }
}

function hasEarlierDevice(one: { readonly device: string }, other: { readonly device: string }): boolean {
  return one.device < other.device;
}
