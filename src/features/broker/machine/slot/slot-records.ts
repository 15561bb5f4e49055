import type { IsFull, Sliced } from '../../../../base/time/slices.js';

/** About 1,000 short filters. */
export const loadStepsPerSlice = 10_000;
/** Reading a record, and keeping what it says. */
export const recordSteps = 8;

type Entry = readonly [key: string, value: Uint8Array];

/** The records with which a slot begins, by their kind, and the count of the steps that reading them takes. */
export class SlotRecords {
  /** All parts of a slot pause when it says so. */
  readonly isFull: IsFull;
  readonly #byMark = new Map<string, Entry[]>();

  private constructor(isFull: IsFull) {
    this.isFull = isFull;
  }

  /** The records MUST NOT change until it has ended. */
  static *read(all: Iterable<Entry>, isFull: IsFull): Sliced<SlotRecords> {
    const records = new SlotRecords(isFull);
    for (const entry of all) {
      const mark = entry[0].charAt(0);
      if (records.#byMark.get(mark)?.push(entry) === undefined) records.#byMark.set(mark, [entry]);
      if (isFull()) yield;
    }
    return records;
  }

  /** The records whose keys begin with one of `keyMarks`. */
  of(mark: string): readonly Entry[] {
    return this.#byMark.get(mark) ?? [];
  }

  /** True also if there are no records. */
  hasOnly(mark: string): boolean {
    return this.#byMark.size === Number(this.#byMark.has(mark));
  }

  /** The records of one mark by their keys without the mark. */
  *index(mark: string): Sliced<ReadonlyMap<string, Uint8Array>> {
    const values = new Map<string, Uint8Array>();
    for (const [key, value] of this.of(mark)) {
      values.set(key.slice(1), value);
      if (this.isFull()) yield;
    }
    return values;
  }
}
