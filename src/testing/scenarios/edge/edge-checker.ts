import type { StreamEvent } from '../../../state/streams/api.js';

/** Knows every record that was appended at one edge, and judges what the hub has of it. */
export class EdgeChecker {
  readonly #edge: string;
  /** Records whose receipt came. */
  readonly #acknowledged = new Set<number>();
  /** Records that a restore may have taken from the edge, each with the last number before that restore. */
  readonly #abandoned = new Map<number, number>();
  /** Records that the disk of the hub is known to have. No restore of the edge excuses their loss. */
  #atHub = new Set<number>();
  #last = -1;

  constructor(edge: string) {
    this.#edge = edge;
  }

  get acknowledged(): number {
    return this.#acknowledged.size;
  }

  /** The number of the next record. Numbers grow with the order of appending. */
  next(): number {
    return (this.#last += 1);
  }

  acknowledge(number: number): void {
    this.#acknowledged.add(number);
  }

  /** A reader at the hub has got this event, so the hub has stored it. */
  sawAtHub({ edge, value }: StreamEvent): void {
    if (edge === this.#edge && typeof value === 'number') this.#atHub.add(value);
  }

  /** The disk of the edge is copied. Call the returned function when the copy is restored. */
  backUp(): () => void {
    const saved = new Set(this.#acknowledged);
    return () => {
      for (let number = 0; number <= this.#last; number += 1) {
        if (!saved.has(number) && !this.#abandoned.has(number)) this.#abandoned.set(number, this.#last);
      }
    };
  }

  /** The disk of the hub is copied. Call the returned function when the copy is restored. */
  backUpHub(): () => void {
    const saved = [...this.#atHub];
    return () => {
      this.#atHub = new Set(saved);
    };
  }

  /** Returns what is wrong with the events of this edge at the hub. */
  judge(events: readonly StreamEvent[]): readonly string[] {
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
      // Records travel in their order, so a restore can take only the end of what the edge had.
      const isTaken = this.#abandoned.has(number) && this.#findLater(number, seen) === undefined;
      if (this.#atHub.has(number)) faults.push(`${number} was at the hub and is gone`);
      else if (!isTaken) faults.push(`${number} was acknowledged and is not at the hub`);
    }
    return faults.slice(0, 10).map((fault) => `${this.#edge}: ${fault}`);
  }

  /** One of `numbers` that the edge has sent behind `number`. What it appends after a restore may overtake what was still on its way. */
  #findLater(number: number, numbers: ReadonlySet<number>): number | undefined {
    const last = this.#abandoned.get(number) ?? Infinity;
    return [...numbers].find((other) => other > number && other <= last);
  }
}
