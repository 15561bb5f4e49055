import { ByteReader, ByteWriter } from '../../../../base/bytes.ts';
import { sortInSlices } from '../../../../base/collections/sort-in-slices.ts';
import { ClusterError } from '../../../../base/errors.ts';
import { countSteps, type Sliced } from '../../../../base/time/slices.ts';

const namesPerBlock = 1000;
const nameBytesMax = 65_536;

/** Estimates the heap use of a name: the string, its map entry, and its slot while the list is sorted. */
const estimateNameBytes = (name: string): number => 120 + 2 * name.length;

/** A set of names that tracks its estimated heap use. */
class NameSet {
  readonly names = new Set<string>();
  heapBytes = 0;

  add(name: string): void {
    this.names.add(name);
    this.heapBytes += estimateNameBytes(name);
  }

  delete(name: string): void {
    if (this.names.delete(name)) this.heapBytes -= estimateNameBytes(name);
  }
}

/**
 * The devices that have data in an embedded history, each with the last day for which it has data. The leader keeps the
 * list in memory, for queries that name no devices. To limit its size, a write first reserves room for its new devices
 * with `reserve`.
 */
export class DeviceList {
  readonly #lastDays = new Map<string, number>();
  /** Incremented on every change. */
  #revision = 0;
  /** Cached result of `list` for `#firstDay`. */
  #sorted: readonly string[] | undefined;
  /** Counts invalidations of `#sorted`, so that `list` does not cache a result that went stale while it was sorting. */
  #nameChanges = 0;
  #firstDay = -Infinity;
  /** Devices that were removed while the list is being rebuilt. `undefined` at other times. */
  #removed: Set<string> | undefined;
  #heapBytes = 0;
  /**
   * Reservations for new devices whose writes the leader has not read yet: first those made since the last
   * `expireReservations`, and then older ones.
   */
  #reservations: readonly [NameSet, NameSet] = [new NameSet(), new NameSet()];

  get revision(): number {
    return this.#revision;
  }

  /**
   * Starts rebuilding the list from stored blocks. Returns a variant of `note` that ignores devices which are removed
   * before `endRestoring`.
   */
  beginRestoring(): DeviceList['recordDay'] {
    const removed = new Set<string>();
    this.#removed = removed;
    return (device, day) => (removed.has(device) ? undefined : this.recordDay(device, day));
  }

  endRestoring(): void {
    this.#removed = undefined;
  }

  /** Reserves capacity for all of `devices` that are new. If they do not fit, returns false and reserves nothing. */
  reserve(devices: readonly string[], heapBytesMax: number): boolean {
    const [newer, older] = this.#reservations;
    const unreserved = new Set(devices.filter((name) => !this.#lastDays.has(name) && !newer.names.has(name)));
    let bytes = 0;
    for (const name of unreserved) if (!older.names.has(name)) bytes += estimateNameBytes(name);
    if (bytes > 0 && this.#heapBytes + newer.heapBytes + older.heapBytes + bytes > heapBytesMax) return false;
    for (const name of unreserved) {
      older.delete(name);
      newer.add(name);
    }
    return true;
  }

  /**
   * Releases the reservations that were made before the previous call of this method. A reservation normally ends when
   * its device is added to the list, so one that is still there belongs to a write that has stored nothing.
   */
  expireReservations(): void {
    this.#reservations = [new NameSet(), this.#reservations[0]];
  }

  /** Records that a device has data on this day. */
  recordDay(device: string, day: number): void {
    const lastDay = this.#lastDays.get(device);
    // An empty name stands for entries that belong to no device.
    if (device === '' || day <= (lastDay ?? -Infinity)) return;
    this.#set(device, day);
    this.#revision += 1;
    if (lastDay === undefined || lastDay < this.#firstDay) this.#namesChanged();
  }

  remove(device: string): void {
    this.#removed?.add(device);
    this.#forget(device);
  }

  /** Returns the devices with data on or after `firstDay`, sorted by UTF-16 code units. */
  *list(firstDay: number): Sliced<readonly string[]> {
    if (firstDay !== this.#firstDay) this.#namesChanged();
    if (this.#sorted !== undefined) return this.#sorted;
    const changes = this.#nameChanges;
    this.#firstDay = firstDay;
    const retained: string[] = [];
    for (const [device, day] of this.#lastDays) if (day >= firstDay) retained.push(device);
    const names = yield* sortNames(retained);
    if (changes === this.#nameChanges) this.#sorted = names;
    return names;
  }

  /**
   * Encodes the list as the blocks of a `names` table. Devices whose data ends before `firstDay` are dropped from the
   * list.
   */
  *encode(firstDay: number): Generator<Uint8Array, void> {
    const writer = new ByteWriter();
    let count = 0;
    for (const [device, day] of this.#lastDays) {
      if (day < firstDay) {
        this.#forget(device);
        continue;
      }
      writer.text(device);
      writer.varint(Math.max(0, day));
      count += 1;
      if (count % namesPerBlock > 0) continue;
      yield writer.view().slice();
      writer.reset();
    }
    if (writer.length > 0) yield writer.view();
  }

  /** Adds the devices of a block that `encode` wrote. Throws `damaged`. */
  load(block: Uint8Array): void {
    const reader = new ByteReader(block);
    while (reader.ok && reader.remaining > 0) this.#set(reader.text(nameBytesMax), reader.varint());
    if (!reader.ok) throw new ClusterError('damaged', 'the list of the devices of a history is malformed');
  }

  #set(device: string, day: number): void {
    const { size } = this.#lastDays;
    if (this.#lastDays.set(device, day).size === size) return;
    this.#heapBytes += estimateNameBytes(device);
    for (const expected of this.#reservations) expected.delete(device);
  }

  #forget(device: string): void {
    if (!this.#lastDays.delete(device)) return;
    this.#heapBytes -= estimateNameBytes(device);
    this.#revision += 1;
    this.#namesChanged();
  }

  #namesChanged(): void {
    this.#sorted = undefined;
    this.#nameChanges += 1;
  }
}

/** Sorts names by UTF-16 code units, in time slices. */
export function* sortNames(names: Iterable<string>): Sliced<readonly string[]> {
  const items = Array.from(names, (name) => ({ name }));
  const sorted = yield* sortInSlices(items, (left, right) => (left.name < right.name ? -1 : 1), countSteps(5000));
  return sorted.map(({ name }) => name);
}
