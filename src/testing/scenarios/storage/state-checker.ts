import type { StateChange, StateTable } from '../../../io/storage/state-store.js';

/** What the checker reads of a state store. */
export interface CheckedStore {
  tables(): Iterable<string>;
  table(name: string): Pick<StateTable, 'entries'>;
}

/** What was promised of the changes of one process. */
interface Promised {
  /** Changes that must survive the end of the process, by number. */
  written: number;
  /** Changes that must survive a power failure. */
  synced: number;
}

/**
 * Knows every batch of changes that a state store was given. After a restart the store must hold what it held after one of them: not before the last one
 * that was promised, and never a part of a batch.
 */
export class StateChecker {
  readonly faults: string[] = [];
  #batches: (readonly StateChange[])[] = [];
  readonly #promised: Promised = { written: 0, synced: 0 };

  /** How many batches there were. */
  get count(): number {
    return this.#batches.length;
  }

  wrote(changes: readonly StateChange[]): void {
    this.#batches.push(changes);
  }

  /** The first `count` batches are stored. */
  stored(count: number, durability: 'written' | 'synced'): void {
    this.#promised.written = Math.max(this.#promised.written, count);
    if (durability === 'synced') this.#promised.synced = Math.max(this.#promised.synced, count);
  }

  powerFailed(): void {
    this.#promised.written = this.#promised.synced;
  }

  /** The disk lied or was damaged: anything may be missing. What is there is where the count begins again. */
  forgive(store: CheckedStore): void {
    this.#batches = [Array.from(contentOf(store), ([name, value]) => toChange(name, value))];
    this.#promise(1);
  }

  /** The store was opened: finds out how many of the batches it holds. */
  opened(store: CheckedStore): void {
    const seen = contentOf(store);
    const expected = new Map<string, string>();
    for (let count = 0; count <= this.#batches.length; count += 1) {
      if (count > 0) apply(expected, this.#batches[count - 1] ?? []);
      if (count < this.#promised.written || !isEqual(seen, expected)) continue;
      this.#batches = this.#batches.slice(0, count);
      this.#promise(count);
      return;
    }
    const { written } = this.#promised;
    this.faults.push(
      `the state is that after no batch from ${written} to ${this.#batches.length}: ${JSON.stringify([...seen])}`,
    );
    this.forgive(store);
  }

  /** What can be seen after an opening must stay. */
  #promise(count: number): void {
    this.#promised.written = count;
    this.#promised.synced = count;
  }
}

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
