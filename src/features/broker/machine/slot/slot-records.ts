import type { IsFull, Sliced } from '../../../../base/time/slices.js';

/** Work budget of one time slice while a slot loads. It covers about 1,000 short filters. */
export const loadStepsPerSlice = 10_000;
/** Cost in steps of decoding one record and adding it to the slot's state. */
export const recordSteps = 8;

type Entry = readonly [key: string, value: Uint8Array];

/** The records from which a slot is loaded, grouped by kind, with the step budget for loading them. */
export class SlotRecords {
  /** Counts steps, and returns true when the load must yield. All parts of a slot share it. */
  readonly isFull: IsFull;
  readonly #byPrefix = new Map<string, Entry[]>();

  private constructor(isFull: IsFull) {
    this.isFull = isFull;
  }

  /** Groups the records by kind. They MUST NOT change until this has finished. */
  static *read(all: Iterable<Entry>, isFull: IsFull): Sliced<SlotRecords> {
    const records = new SlotRecords(isFull);
    for (const entry of all) {
      const prefix = entry[0].charAt(0);
      if (records.#byPrefix.get(prefix)?.push(entry) === undefined) records.#byPrefix.set(prefix, [entry]);
      if (isFull()) yield;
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
      if (this.isFull()) yield;
    }
    return values;
  }
}
