import type { StateChange, StateTable } from '../../../../src/io/storage/state-store.ts';

/** The part of a state store that the checker reads. */
export interface CheckedStore {
  tables(): Iterable<string>;
  table(name: string): Pick<StateTable, 'entries'>;
}

/** The durability that the store has promised so far. */
interface Promised {
  /** Number of batches that must survive the end of the process. */
  written: number;
  /** Number of batches that must survive a power failure. */
  synced: number;
}

/**
 * Checks that the state store, the key-value store in a node's data directory, survives the crashes of `LogRun`. It
 * tracks every batch of changes that was written. After a restart, the store must equal the result of a prefix of the
 * batches. The prefix must include every batch that was confirmed as stored, and no batch may be applied in part.
 */
export class StateChecker {
  /** The violations found so far. */
  readonly faults: string[] = [];
  #batches: (readonly StateChange[])[] = [];
  readonly #promised: Promised = { written: 0, synced: 0 };

  /** The number of batches so far. */
  get count(): number {
    return this.#batches.length;
  }

  wrote(changes: readonly StateChange[]): void {
    this.#batches.push(changes);
  }

  /** Records that the first `count` batches are stored. */
  stored(count: number, durability: 'written' | 'synced'): void {
    this.#promised.written = Math.max(this.#promised.written, count);
    if (durability === 'synced') this.#promised.synced = Math.max(this.#promised.synced, count);
  }

  /** Records a power failure, after which only the synced batches are guaranteed to exist. */
  powerFailed(): void {
    this.#promised.written = this.#promised.synced;
  }

  /**
   * Accepts the store's current contents as the new baseline. Used after a faked sync or corruption, when anything may
   * be missing.
   */
  resetBaseline(store: CheckedStore): void {
    this.#batches = [Array.from(contentOf(store), ([name, value]) => toChange(name, value))];
    this.#markDurable(1);
  }

  /** Checks a store that was just opened, and determines how many of the batches it holds. */
  opened(store: CheckedStore): void {
    const seen = contentOf(store);
    const expected = new Map<string, string>();
    for (let count = 0; count <= this.#batches.length; count += 1) {
      if (count > 0) apply(expected, this.#batches[count - 1] ?? []);
      if (count < this.#promised.written || !isEqual(seen, expected)) continue;
      this.#batches = this.#batches.slice(0, count);
      this.#markDurable(count);
      return;
    }
    const { written } = this.#promised;
    this.faults.push(
      `the state is that after no batch from ${written} to ${this.#batches.length}: ${JSON.stringify([...seen])}`,
    );
    this.resetBaseline(store);
  }

  /** Marks the first `count` batches as durable, because whatever is visible after opening must stay. */
  #markDurable(count: number): void {
    this.#promised.written = count;
    this.#promised.synced = count;
  }
}

/**
 * Returns all entries as strings that are easy to compare: `table/key` maps to the comma-separated bytes of the value.
 */
function contentOf(store: CheckedStore): ReadonlyMap<string, string> {
  const content = new Map<string, string>();
  for (const name of store.tables()) {
    for (const [key, value] of store.table(name).entries()) content.set(`${name}/${key}`, value.join(','));
  }
  return content;
}

function apply(content: Map<string, string>, changes: readonly StateChange[]): void {
  for (const { table, key, value } of changes) {
    if (value === undefined) content.delete(`${table}/${key}`);
    else content.set(`${table}/${key}`, value.join(','));
  }
}

function toChange(name: string, value: string): StateChange {
  const [table = '', key = ''] = name.split('/');
  return { table, key, value: Uint8Array.from(value === '' ? [] : value.split(','), Number) };
}

function isEqual(left: ReadonlyMap<string, string>, right: ReadonlyMap<string, string>): boolean {
  if (left.size !== right.size) return false;
  for (const [key, value] of left) if (right.get(key) !== value) return false;
  return true;
}
