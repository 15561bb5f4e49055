/**
 * A version vector for a *slot*, a group of keys that placement replicates as a unit. A *term* is one period in which
 * one node owns the slot, and the changes of each term are numbered from 1. Nodes compare histories to find out who has
 * the newest records, and whether they must be merged.
 */
import type { NodeId } from '../../../base/ids.ts';
import { compareTerms, type Term, type Version } from './term.ts';

/** One term of a history, and the number of the last of its changes that the history contains. */
export interface HistoryEntry {
  readonly term: Term;
  readonly last: number;
}

/**
 * Describes which changes the records of a slot contain: for each term, all changes up to a number. It shows whether a
 * missing record was deleted or never seen, so that complete replicas need no tombstones. A history is immutable.
 */
export class History {
  /** The terms, oldest first. */
  readonly entries: readonly HistoryEntry[];

  constructor(entries: readonly HistoryEntry[] = []) {
    this.entries = entries;
  }

  get newest(): HistoryEntry | undefined {
    return this.entries.at(-1);
  }

  /** True for the records of a corrupt data directory, whose history has only a term with the counter 0. */
  get isDamaged(): boolean {
    return this.newest?.term.counter === 0;
  }

  /** The number of the last change of a term that this history contains; 0 if there is none. */
  lastOf(term: Term): number {
    for (let index = this.entries.length - 1; index >= 0; index -= 1) {
      const entry = this.entries[index];
      if (entry !== undefined && compareTerms(entry.term, term) === 0) return entry.last;
    }
    return 0;
  }

  contains({ term, number }: Version): boolean {
    return this.lastOf(term) >= number;
  }

  /**
   * True if this history contains all changes of `other`. Checking the last one is enough: each change includes all
   * that its owner had, and a merge counts as a change.
   */
  covers(other: History): boolean {
    const latest = other.entries.findLast(({ last }) => last > 0);
    return latest === undefined || this.lastOf(latest.term) >= latest.last;
  }

  /** True if both histories contain the same changes. */
  equals(other: History): boolean {
    return this.covers(other) && other.covers(this);
  }

  /** Returns a history that also contains the changes of `term` up to `last`. */
  with(term: Term, last: number): History {
    const { newest } = this;
    const order = newest === undefined ? -1 : compareTerms(newest.term, term);
    // A later term replaces one without a change.
    if (order === 0 || (order < 0 && (newest?.last ?? 0) === 0)) {
      return new History([...this.entries.slice(0, -1), { term, last }]);
    }
    return this.join(new History([{ term, last }]));
  }

  /** Returns the union of both histories. It retains only the newest terms, and no past term without a change. */
  join(other: History): History {
    const entries = this.entries.map(({ term, last }) => ({ term, last: Math.max(last, other.lastOf(term)) }));
    for (const entry of other.entries) if (!this.#has(entry.term)) entries.push(entry);
    entries.sort((left, right) => compareTerms(left.term, right.term));
    const retained = entries.filter(({ last }, index) => last > 0 || index === entries.length - 1);
    return new History(retained.slice(-historyTermsMax));
  }

  #has(term: Term): boolean {
    return this.entries.some((entry) => compareTerms(entry.term, term) === 0);
  }
}

/**
 * Compares two histories by their newest entries. Below 0 if `left` ends in an older term, or earlier in the same one.
 */
export function compareNewest({ newest: left }: History, { newest: right }: History): number {
  if (left === undefined || right === undefined) return Number(left !== undefined) - Number(right !== undefined);
  return compareTerms(left.term, right.term) || left.last - right.last;
}

/** The history of a node that has nothing of a slot. */
export const noHistory: History = new History();

/**
 * The history of the records that are left in a corrupt data directory. It contains no change of any owner, so no
 * missing record counts as deleted. Its only change is in no other history, so the next owner collects the records.
 */
export function corruptHistory({ name, epoch }: NodeId): History {
  return new History([{ term: { counter: 0, node: name, epoch }, last: 1 }]);
}

/** Max terms in a history. With too few, deleted records could return after a partition, but nothing would be lost. */
export const historyTermsMax = 32;
