/**
 * Reads the raw data of a history query from its stores: points, which are the readings of a device at one time, and
 * entries, which are the items of a device's timeline. The weight of an item is its estimated length as JSON.
 */
import { toJson } from '../../../base/plain-json.ts';
import type { HistoryEntry, HistoryPoint } from '../api.ts';
import type { StoreEntryQuery, StoreSelection } from '../history-store.ts';
import { weighPoint } from './check-point.ts';
import type { QueryContext, StorePart } from './choose-devices.ts';
import { omitTwins } from './omit-twins.ts';
import type { PagePosition } from './page-token.ts';
import { cutByWeight } from '../machine/cut-by-weight.ts';

/** Approximate number of characters at which a page ends early, so that sending it does not block the node. */
export const pageWeightMax = 1_000_000;
const batchWeightMax = 65_536;

/**
 * Reads the points of the selected devices in small batches, by device and then by time. Each of `parts` is a store
 * with the devices to read from it. With `position`, it resumes after the last point of the previous page, whose device
 * is `position.mark`.
 */
export async function* readPoints(
  { cancel, pause, promised }: QueryContext,
  parts: readonly StorePart[],
  selection: Omit<StoreSelection, 'devices'>,
  position?: PagePosition,
): AsyncGenerator<readonly HistoryPoint[]> {
  for (const { store, devices } of parts) {
    const lastDevice = String(position?.mark ?? '');
    const laterDevices = {
      ...selection,
      devices: position === undefined ? devices : devices.filter((device) => device > lastDevice),
    };
    const restOfLastDevice =
      position && devices.includes(lastDevice)
        ? [{ ...selection, devices: [lastDevice], fromMs: position.timeMs + 1 }]
        : [];
    for (const request of [...restOfLastDevice, laterDevices]) {
      if (request.devices.length === 0 || request.fromMs >= request.toMs) continue;
      // Before the query began to read, each store reported how complete its data is. The store gets that report back
      // with every read of the query.
      for await (const points of store.open().readPoints(request, cancel, promised.get(store.name))) {
        for (const batch of toBatches(points)) {
          yield batch;
          await pause();
        }
      }
    }
  }
}

function toBatches(points: readonly HistoryPoint[]): Iterable<readonly HistoryPoint[]> {
  return cutByWeight(points, weighPoint, batchWeightMax);
}

/** A store and the devices to read from it. `undefined` means all devices. */
export interface EntrySource extends Pick<StorePart, 'store'> {
  readonly devices: readonly string[] | undefined;
}

/** Merges the entries of several stores in time order. For equal times, the earlier source comes first. */
export async function* readEntries(
  { cancel, pause, promised }: QueryContext,
  sources: readonly EntrySource[],
  query: Omit<StoreEntryQuery, 'devices'>,
): AsyncGenerator<HistoryEntry> {
  async function* readOne({ store, devices }: EntrySource): AsyncGenerator<HistoryEntry, undefined> {
    async function* read(selection: StoreEntryQuery): AsyncGenerator<readonly HistoryEntry[]> {
      for await (const entries of store.open().readEntries(selection, cancel, promised.get(store.name))) {
        yield entries;
        await pause();
      }
    }
    for await (const entries of read({ ...query, devices })) yield* await omitTwins(entries, read);
  }
  const readers = sources.map(readOne);
  try {
    // The next entry of each source, or `undefined` once the source has ended.
    const heads = await Promise.all(readers.map(async (reader) => (await reader.next()).value));
    for (;;) {
      const timesMs = heads.map((head) => head?.timeMs ?? Infinity);
      const at = timesMs.indexOf(Math.min(...timesMs));
      const head = heads[at];
      if (head === undefined) return;
      yield head;
      heads[at] = (await readers[at]?.next())?.value;
    }
  } finally {
    await Promise.all(readers.map((reader) => reader.return(undefined)));
  }
}

/** Estimates the length of an entry as JSON, in characters. */
export function weighEntry({ device, name, value }: HistoryEntry): number {
  return device.length + name.length + toJson(value).length + 80;
}
