import type { EntryChange } from './shared-wire.js';

const logSizeMax = 4_000_000;

/** An entry on its owner. */
export interface Entry extends EntryChange {
  /** The sequence of the change that added the key. */
  readonly position: number;
}

/** About the memory that an entry takes. */
export function sizeOf({ key, value }: EntryChange): number {
  return key.length + value.length + 64;
}

/** The newest changes of a collection, for its followers. */
export class ChangeLog {
  readonly #changes: Entry[] = [];
  /** The sequence before the first change in the log. */
  #start: number;
  #size = 0;

  constructor(sequence: number) {
    this.#start = sequence;
  }

  add(change: Entry): void {
    this.#changes.push(change);
    this.#size += sizeOf(change);
    if (this.#size <= logSizeMax) return;
    for (const old of this.#changes.splice(0, Math.ceil(this.#changes.length / 4))) {
      this.#start += 1;
      this.#size -= sizeOf(old);
    }
  }

  /** `undefined` if these changes are no longer known. */
  findAfter(sequence: number): Entry[] | undefined {
    return sequence < this.#start ? undefined : this.#changes.slice(sequence - this.#start);
  }
}
