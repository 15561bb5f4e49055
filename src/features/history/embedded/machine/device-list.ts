import { ByteReader, ByteWriter } from '../../../../core/bytes.js';
import { sortInSlices } from '../../../../core/collections/sort-in-slices.js';
import { ClusterError } from '../../../../core/errors.js';
import { countSteps, type Sliced } from '../../../../core/time/slices.js';

const namesPerBlock = 1000;
const nameBytesMax = 65_536;

/** The devices that have a history, each with the last day of its data. */
export class DeviceList {
  readonly #lastDays = new Map<string, number>();
  /** Grows with each change. */
  #revision = 0;
  #sorted: readonly string[] | undefined;
  #nameChanges = 0;
  #firstDay = -Infinity;
  /** Set while the list is rebuilt: the devices that were removed meanwhile. */
  #removed: Set<string> | undefined;

  get revision(): number {
    return this.#revision;
  }

  /** Returns a `note` for the blocks that are stored now. Until `endRestoring`, it leaves out the devices that are removed meanwhile. */
  beginRestoring(): DeviceList['note'] {
    const removed = new Set<string>();
    this.#removed = removed;
    return (device, day) => (removed.has(device) ? undefined : this.note(device, day));
  }

  endRestoring(): void {
    this.#removed = undefined;
  }

  note(device: string, day: number): void {
    const known = this.#lastDays.get(device);
    if (device === '' || day <= (known ?? -Infinity)) return;
    this.#lastDays.set(device, day);
    this.#revision += 1;
    if (known === undefined || known < this.#firstDay) this.#namesChanged();
  }

  remove(device: string): void {
    this.#removed?.add(device);
    this.#forget(device);
  }

  /** The devices with data from this day on, by code units. */
  *list(firstDay: number): Sliced<readonly string[]> {
    if (firstDay !== this.#firstDay) this.#namesChanged();
    if (this.#sorted !== undefined) return this.#sorted;
    const changes = this.#nameChanges;
    this.#firstDay = firstDay;
    const kept: string[] = [];
    for (const [device, day] of this.#lastDays) if (day >= firstDay) kept.push(device);
    const names = yield* sortNames(kept);
    if (changes === this.#nameChanges) this.#sorted = names;
    return names;
  }

  /** The blocks of a table of the space `names`. Devices whose data ends before `firstDay` are forgotten. */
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

  /** Adds a block of `encode`. Throws `damaged`. */
  load(block: Uint8Array): void {
    const reader = new ByteReader(block);
    while (reader.ok && reader.remaining > 0) this.#lastDays.set(reader.text(nameBytesMax), reader.varint());
    if (!reader.ok) throw new ClusterError('damaged', 'the list of the devices of a history is malformed');
  }

  #forget(device: string): void {
    if (!this.#lastDays.delete(device)) return;
    this.#revision += 1;
    this.#namesChanged();
  }

  #namesChanged(): void {
    this.#sorted = undefined;
    this.#nameChanges += 1;
  }
}

/** Sorts by code units. */
export function* sortNames(names: Iterable<string>): Sliced<readonly string[]> {
  const items = Array.from(names, (name) => ({ name }));
  const sorted = yield* sortInSlices(items, (left, right) => (left.name < right.name ? -1 : 1), countSteps(5000));
  return sorted.map(({ name }) => name);
}
