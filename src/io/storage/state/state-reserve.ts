import type { StateChange } from '../state-store.ts';
import { type MemoryTable, recordBytes } from './memory-table.ts';

/**
 * Fractions of the store's limit: the maximum size of a small table (`smallShare`), and the total growth allowed to
 * small tables (`reserveShare`).
 */
const smallShare = 1 / 1024;
const reserveShare = 1 / 16;

/**
 * Decides which changes a `StateStore` still accepts when it has reached its size limit. Changes that do not add bytes
 * always pass. Small tables may also grow, up to a total allowance (the reserve), because registry voters, streams and
 * consumers stop if they cannot store their positions.
 */
export class GrowthLimiter {
  readonly #tables: ReadonlyMap<string, MemoryTable>;
  #usedBytes = 0;

  constructor(tables: ReadonlyMap<string, MemoryTable>) {
    this.#tables = tables;
  }

  /** Returns the bytes that the changes would add, which may be negative, or `undefined` if they do not fit. */
  findGrowth(changes: readonly StateChange[], bytesMax: number): number | undefined {
    let total = 0;
    let areSmall = true;
    for (const [table, growth] of this.#measure(changes)) {
      total += growth;
      if (growth > 0 && (this.#tables.get(table)?.bytes ?? 0) + growth > bytesMax * smallShare) areSmall = false;
    }
    return total <= 0 || (areSmall && this.#usedBytes + total <= bytesMax * reserveShare) ? total : undefined;
  }

  /** Counts the growth of changes that were applied. */
  use(bytes: number): void {
    this.#usedBytes = Math.max(0, this.#usedBytes + bytes);
  }

  /** Resets the reserve once the store is no longer full. */
  reset(): void {
    this.#usedBytes = 0;
  }

  /** The growth of each table. Only the last change of a key counts. */
  #measure(changes: readonly StateChange[]): ReadonlyMap<string, number> {
    const last = new Map(changes.map((change) => [`${change.table}\0${change.key}`, change]));
    const growths = new Map<string, number>();
    for (const { table, key, value } of last.values()) {
      const old = this.#tables.get(table)?.get(key);
      const growth = recordBytes(table, key, value?.length) - recordBytes(table, key, old?.length);
      growths.set(table, (growths.get(table) ?? 0) + growth);
    }
    return growths;
  }
}
