/** A key whose newest change may not be stored yet. */
export interface UnstoredChange {
  readonly table: string;
  readonly key: string;
  readonly sequence: number;
}

/**
 * Tracks changed keys until the log has stored them, so that they can be rewritten if the log drops their records after
 * a disk error.
 */
export class UnstoredChanges {
  #changes: UnstoredChange[] = [];
  #pruneThreshold = 64;

  add(table: string, key: string, sequence: number): void {
    this.#changes.push({ table, key, sequence });
  }

  /**
   * Removes and returns the changes that the log has dropped, one per key. `next` is the sequence that the log assigns
   * next, so a change at or after it was dropped. Changes before `end` are stored, and are eventually forgotten.
   */
  takeLost(next: number, end: number): readonly UnstoredChange[] {
    const last = this.#changes.at(-1);
    if (last === undefined) return noChanges;
    if (last.sequence >= next) {
      const lost = this.#changes.filter(({ sequence }) => sequence >= next);
      this.#changes = this.#changes.filter(({ sequence }) => sequence < next);
      return [...new Map(lost.map((change) => [`${change.table}\0${change.key}`, change])).values()];
    }
    if (this.#changes.length >= this.#pruneThreshold) {
      this.#changes = this.#changes.filter(({ sequence }) => sequence >= end);
      // Doubling the threshold keeps the amortized cost per change constant.
      this.#pruneThreshold = Math.max(64, this.#changes.length * 2);
    }
    return noChanges;
  }

  /** Restores changes from `takeLost` that could not be rewritten. */
  putBack(changes: readonly UnstoredChange[]): void {
    this.#changes.push(...changes);
  }
}

const noChanges: readonly UnstoredChange[] = [];
