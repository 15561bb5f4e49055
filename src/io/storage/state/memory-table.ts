import type { StateTable } from '../state-store.ts';
import { type StoredValue, valueToBytes } from './value-memory.ts';

/** The store to which a table passes its changes. */
export interface TableOwner {
  change(table: string, key: string, value: Uint8Array | undefined): void;
}

/** One table of a state store. Reads are served from memory, and changes go through the store. */
export class MemoryTable implements StateTable {
  readonly name: string;
  /** Sum of `recordBytes` over all values. The store keeps it up to date. */
  bytes = 0;
  /** The values by key. The map is created lazily, because many tables stay empty. */
  #values: Map<string, StoredValue> | undefined;
  readonly #owner: TableOwner;

  constructor(name: string, owner: TableOwner) {
    this.name = name;
    this.#owner = owner;
  }

  get values(): Map<string, StoredValue> {
    this.#values ??= new Map();
    return this.#values;
  }

  get size(): number {
    return this.#values?.size ?? 0;
  }

  get(key: string): Uint8Array | undefined {
    const stored = this.#values?.get(key);
    return stored === undefined ? undefined : valueToBytes(stored);
  }

  has(key: string): boolean {
    return this.#values?.has(key) === true;
  }

  *entries(): Iterable<readonly [key: string, value: Uint8Array]> {
    for (const [key, stored] of this.#values ?? []) yield [key, valueToBytes(stored)];
  }

  put(key: string, value: Uint8Array): void {
    this.#owner.change(this.name, key, value);
  }

  delete(key: string): void {
    if (this.has(key)) this.#owner.change(this.name, key, undefined);
  }
}

/**
 * Approximate size of one value in the log, or 0 for a missing value. The 20 bytes estimate the record header and
 * length prefixes.
 */
export function recordBytes(table: string, key: string, valueBytes: number | undefined): number {
  return valueBytes === undefined ? 0 : 20 + table.length + key.length + valueBytes;
}
