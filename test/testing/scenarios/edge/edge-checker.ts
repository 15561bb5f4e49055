import type { StreamEvent } from '../../../../src/state/streams/api.ts';

/**
 * The checker of the `edge` simulation scenario. An edge is a remote node that stores records in its own stream and
 * forwards them to a central cluster, the hub. This class tracks every record that was appended at one edge, and checks
 * that the hub's stream has each acknowledged one exactly once and in order, unless restoring a disk backup has erased
 * it. The value of a record is its number.
 */
export class EdgeChecker {
  readonly #edge: string;
  /** Records whose append was acknowledged. */
  readonly #acknowledged = new Set<number>();
  /** Records that a restore of the edge may have erased, each mapped to the last record number before that restore. */
  readonly #erasedByRestore = new Map<number, number>();
  /** Records that are known to be on the hub's disk. A restore of the edge does not excuse their loss. */
  #atHub = new Set<number>();
  #last = -1;

  constructor(edge: string) {
    this.#edge = edge;
  }

  get acknowledged(): number {
    return this.#acknowledged.size;
  }

  /** Returns the number of the next record. Numbers increase in append order. */
  next(): number {
    return (this.#last += 1);
  }

  acknowledge(number: number): void {
    this.#acknowledged.add(number);
  }

  /** Records that a reader at the hub received this event, which proves that the hub stored it. */
  sawAtHub({ edge, value }: StreamEvent): void {
    if (edge === this.#edge && typeof value === 'number') this.#atHub.add(value);
  }

  /** Records a backup of the edge's disk. Call the returned function when the backup is restored. */
  backUp(): () => void {
    const saved = new Set(this.#acknowledged);
    return () => {
      for (let number = 0; number <= this.#last; number += 1) {
        if (!saved.has(number) && !this.#erasedByRestore.has(number)) this.#erasedByRestore.set(number, this.#last);
      }
    };
  }

  /** Records a backup of the hub's disk. Call the returned function when the backup is restored. */
  backUpHub(): () => void {
    const saved = [...this.#atHub];
    return () => {
      this.#atHub = new Set(saved);
    };
  }

  /** Checks this edge's events in the hub's stream, and returns up to 10 violations. */
  findViolations(events: readonly StreamEvent[]): readonly string[] {
    const values = events.flatMap(({ edge, value }) => (edge === this.#edge && typeof value === 'number' ? value : []));
    const faults: string[] = [];
    const seen = new Set<number>();
    for (const value of values) {
      const later = this.#findLater(value, seen);
      if (value > this.#last) faults.push(`the hub has ${value}, which was never appended`);
      if (seen.has(value)) faults.push(`the hub has ${value} twice`);
      else if (later !== undefined) faults.push(`${value} came after ${later}`);
      seen.add(value);
    }
    for (const number of new Set([...this.#acknowledged, ...this.#atHub])) {
      if (seen.has(number)) continue;
      // Records are sent in order, so a restore can erase only a suffix of the edge's stream.
      const isLostByRestore = this.#erasedByRestore.has(number) && this.#findLater(number, seen) === undefined;
      if (this.#atHub.has(number)) faults.push(`${number} was at the hub and is gone`);
      else if (!isLostByRestore) faults.push(`${number} was acknowledged and is not at the hub`);
    }
    return faults.slice(0, 10).map((fault) => `${this.#edge}: ${fault}`);
  }

  /**
   * Finds one of `numbers` that the edge sent after `number`. Ignores records appended after a restore, because they
   * may overtake those still in flight.
   */
  #findLater(number: number, numbers: ReadonlySet<number>): number | undefined {
    const last = this.#erasedByRestore.get(number) ?? Infinity;
    return [...numbers].find((other) => other > number && other <= last);
  }
}
