/** A key whose newest change may not be stored yet. */
export interface UnstoredChange {
  readonly table: string;
  readonly key: string;
  readonly sequence: number;
}

/** Remembers changes until the log has stored them, because a log that gives records up does not keep them. */
export class UnstoredChanges {
  #changes: UnstoredChange[] = [];
  #forgetAt = 64;

  add(table: string, key: string, sequence: number): void {
    this.#changes.push({ table, key, sequence });
  }

  /**
   * Returns the keys whose changes the log gave up, each once: it would give their sequences to others now. `next` and `end` are the log's. They are no longer
   * remembered.
   */
  takeLost(next: number, end: number): readonly UnstoredChange[] {
    const last = this.#changes.at(-1);
    if (last === undefined) return noChanges;
    if (last.sequence >= next) {
      const lost = this.#changes.filter(({ sequence }) => sequence >= next);
      this.#changes = this.#changes.filter(({ sequence }) => sequence < next);
      return [...new Map(lost.map((change) => [`${change.table}\0${change.key}`, change])).values()];
    }
    if (this.#changes.length >= this.#forgetAt) {
      this.#changes = this.#changes.filter(({ sequence }) => sequence >= end);
      // Looking again when as many have come keeps the cost of each change the same.
      this.#forgetAt = Math.max(64, this.#changes.length * 2);
    }
    return noChanges;
  }

  /** They could not be written again. */
  putBack(changes: readonly UnstoredChange[]): void {
    this.#changes.push(...changes);
  }
}

const noChanges: readonly UnstoredChange[] = [];
