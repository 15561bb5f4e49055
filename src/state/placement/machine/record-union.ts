import type { RecordSide } from '../api.js';
import { type History, noHistory } from './history.js';
import type { PackedRecord, RecordMemory } from './record-memory.js';
import { SlotContents } from './slot-contents.js';
import { compareVersions, type Term, type Version } from './term.js';

/** Decides what stays of a record that several sides changed; the newest side is the first. `undefined` deletes it. */
export type MergeRecords = (key: string, sides: readonly RecordSide[]) => Uint8Array | undefined;

/**
 * Joins what several nodes have of a slot after they were separated. What only one side changed needs no decision: a record that the other side has
 * seen and lacks was deleted there. Records that both sides changed are kept side by side, and merged only at the end: a merged record is a
 * new one, and a third side that had deleted both of its origins would not know it.
 */
export class RecordUnion {
  #history: History = noHistory;
  #records = new Map<string, readonly PackedRecord[]>();
  #sideCount = 0;

  add(records: ReadonlyMap<string, PackedRecord>, history: History): void {
    this.#sideCount += 1;
    const joined = new Map<string, readonly PackedRecord[]>();
    for (const [key, known] of this.#records) {
      const other = records.get(key);
      const kept = known.filter((record) => isSame(record, other) || !history.contains(record));
      if (kept.length > 0) joined.set(key, kept);
    }
    for (const [key, record] of records) {
      const known = this.#records.get(key) ?? [];
      if (known.some((one) => isSame(one, record)) || this.#history.contains(record)) continue;
      joined.set(key, [...(joined.get(key) ?? []), record]);
    }
    this.#records = joined;
    this.#history = this.#history.join(history);
  }

  /** The joined records, as the beginning of a new term. */
  finish(term: Term, merge: MergeRecords, memory: RecordMemory): SlotContents {
    const records = new Map<string, PackedRecord>();
    for (const [key, versions] of this.#records) {
      if (versions.length === 1 && versions[0] !== undefined) records.set(key, versions[0]);
    }
    // Joining counts as the first change, see `History.covers`.
    const contents = new SlotContents(records, this.#history.with(term, this.#sideCount > 1 ? 1 : 0));
    for (const [key, versions] of this.#records) {
      if (versions.length === 1) continue;
      const newestFirst = versions.toSorted((left, right) => compareVersions(right, left));
      const sides = newestFirst.map(({ value, term: { node } }) => ({ value, writer: node }));
      contents.change(key, merge(key, sides), memory);
    }
    return contents;
  }
}

function isSame(left: Version, right: Version | undefined): boolean {
  return right !== undefined && compareVersions(left, right) === 0;
}
