import type { StateTable } from '../state-store.js';
import { type StoredValue, valueToBytes } from './value-memory.js';

/** What a table asks of its store. */
export interface TableOwner {
  change(table: string, key: string, value: Uint8Array | undefined): void;
}

/** One table of a store. Reading is its own work; changes go through the store. */
export class MemoryTable implements StateTable {
  readonly name: string;
  /** The sum of `recordBytes`. The store keeps it up to date. */
  bytes = 0;
  /** Made by the first change: many tables stay empty. */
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

/** What one value takes in the log, about. A missing value takes nothing. */
export function recordBytes(table: string, key: string, valueBytes: number | undefined): number {
  return valueBytes === undefined ? 0 : 20 + table.length + key.length + valueBytes;
}
