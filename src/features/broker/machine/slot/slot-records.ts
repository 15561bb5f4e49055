/**
 * The input for loading a slot, which is a subset of the broker's MQTT sessions and retained messages that moves
 * between nodes as a whole. The new owner rebuilds the slot from key-value records, where the first character of a key
 * gives the kind of record. A slot can be large, so loading counts its work in steps, and yields to the event loop when
 * the budget of a time slice is used up.
 */
import type { IsFull, Sliced } from '../../../../base/time/slices.ts';

/** Number of steps in one time slice. It covers about 1,000 short filters. */
export const loadStepsPerSlice = 10_000;
/** Cost in steps of decoding one record and adding it to the slot's state. */
export const recordSteps = 8;

type Entry = readonly [key: string, value: Uint8Array];

/** The records from which a slot is loaded, grouped by kind, with the step budget for loading them. */
export class SlotRecords {
  /**
   * Adds the given number of steps to the current time slice, and returns true when that slice is used up and the load
   * must yield. All code that loads the slot shares this budget.
   */
  readonly isSliceUsedUp: IsFull;
  readonly #byPrefix = new Map<string, Entry[]>();

  private constructor(isSliceUsedUp: IsFull) {
    this.isSliceUsedUp = isSliceUsedUp;
  }

  /** Groups the records by kind. They MUST NOT change until this has finished. */
  static *read(all: Iterable<Entry>, isSliceUsedUp: IsFull): Sliced<SlotRecords> {
    const records = new SlotRecords(isSliceUsedUp);
    for (const entry of all) {
      const prefix = entry[0].charAt(0);
      if (records.#byPrefix.get(prefix)?.push(entry) === undefined) records.#byPrefix.set(prefix, [entry]);
      if (isSliceUsedUp()) yield;
    }
    return records;
  }

  /** The records whose keys begin with `prefix`, one of `keyPrefixes`. */
  of(prefix: string): readonly Entry[] {
    return this.#byPrefix.get(prefix) ?? [];
  }

  /** True if there are no records of any other kind. */
  hasOnly(prefix: string): boolean {
    return this.#byPrefix.size === Number(this.#byPrefix.has(prefix));
  }

  /** Maps the records of one kind by their keys without the prefix. */
  *index(prefix: string): Sliced<ReadonlyMap<string, Uint8Array>> {
    const values = new Map<string, Uint8Array>();
    for (const [key, value] of this.of(prefix)) {
      values.set(key.slice(1), value);
      if (this.isSliceUsedUp()) yield;
    }
    return values;
  }
}
