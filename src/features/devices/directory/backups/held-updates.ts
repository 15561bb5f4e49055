import type { DirectoryWire } from '../device-record.js';
import type { DirectoryUpdate } from '../directory-calls.js';

/** A list of updates as a node sends it to its backup, and as the log of the backup has it. */
export interface EncodedUpdates {
  readonly names: readonly string[];
  readonly bytes: Uint8Array;
}

/** Throws `invalid-value`. */
export function encodeUpdates(wire: DirectoryWire, updates: readonly DirectoryUpdate[]): EncodedUpdates {
  return { names: updates.map(({ name }) => name), bytes: wire.encode(updates) };
}

type FindUpdate = (name: string) => DirectoryUpdate | undefined;

/** What a backup has of one life of a node, by the names of the devices. Nearly all updates are replaced unread, so they are decoded only on demand. */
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

  /** An update that was read no longer keeps the bytes of its list alive. */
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
