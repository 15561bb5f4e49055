import type { DirectoryWire } from '../device-record.ts';
import type { DirectoryUpdate } from '../directory-calls.ts';

/** An encoded list of updates, as a node sends it to its backup and as the backup logs it. */
export interface EncodedUpdates {
  readonly names: readonly string[];
  readonly bytes: Uint8Array;
}

/** Throws `invalid-value` if an update cannot be encoded. */
export function encodeUpdates(wire: DirectoryWire, updates: readonly DirectoryUpdate[]): EncodedUpdates {
  return { names: updates.map(({ name }) => name), bytes: wire.encode(updates) };
}

/** Stands for an update that is still encoded, and decodes it. */
type FindUpdate = (name: string) => DirectoryUpdate | undefined;

/**
 * The latest values of devices that this node holds as the backup of another node, until they are written to the
 * devices' records. One instance has the updates from one run (epoch) of that node, by device name. Nearly all are
 * replaced without being read, so they are decoded lazily.
 */
export class HeldUpdates {
  readonly #wire: DirectoryWire;
  readonly #entries = new Map<string, DirectoryUpdate | FindUpdate>();

  constructor(wire: DirectoryWire) {
    this.#wire = wire;
  }

  get size(): number {
    return this.#entries.size;
  }

  keys(): Iterable<string> {
    return this.#entries.keys();
  }

  /** Returns an update, and caches it in decoded form, so that it no longer references the bytes of its list. */
  get(name: string): DirectoryUpdate | undefined {
    const entry = this.#entries.get(name);
    if (typeof entry !== 'function') return entry;
    const update = entry(name);
    if (update !== undefined) this.set(update);
    return update;
  }

  set(update: DirectoryUpdate): void {
    this.#entries.set(update.name, update);
  }

  setEncoded({ names, bytes }: EncodedUpdates): void {
    let decoded: readonly DirectoryUpdate[] | undefined;
    const find: FindUpdate = (name) =>
      (decoded ??= this.#wire.decode<readonly DirectoryUpdate[]>(bytes))[names.indexOf(name)];
    for (const name of names) this.#entries.set(name, find);
  }

  delete(name: string): void {
    this.#entries.delete(name);
  }
}
