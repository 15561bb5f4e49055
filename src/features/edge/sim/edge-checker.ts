import type { StreamEvent } from '../../../state/streams/api.js';

/** Knows every record that was appended at one edge, and judges what the hub has of it. */
export class EdgeChecker {
  readonly #edge: string;
  /** Records whose receipt came. */
  readonly #acknowledged = new Set<number>();
  /** Records that a restore may have taken from the edge. The hub has each of them at most once. */
  readonly #abandoned = new Set<number>();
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

  /** The disk of the edge is copied. Call the returned function when the copy is restored. */
  backUp(): () => void {
    const saved = new Set(this.#acknowledged);
    return () => {
      for (let number = 0; number <= this.#last; number += 1) {
        if (!saved.has(number)) this.#abandoned.add(number);
      }
    };
  }

  /** Returns what is wrong with the events of this edge at the hub. */
  judge(events: readonly StreamEvent[]): readonly string[] {
    const faults: string[] = [];
    const seen = new Set<number>();
    let last = -1;
    for (const { edge, value } of events) {
      if (edge !== this.#edge || typeof value !== 'number') continue;
      if (value > this.#last) faults.push(`${this.#edge}: the hub has ${value}, which was never appended`);
      if (seen.has(value)) faults.push(`${this.#edge}: the hub has ${value} twice`);
      else if (value < last && !this.#abandoned.has(value)) faults.push(`${this.#edge}: ${value} came after ${last}`);
      seen.add(value);
      last = Math.max(last, value);
    }
    for (const number of this.#acknowledged) {
      if (seen.has(number) || this.#abandoned.has(number)) continue;
      faults.push(`${this.#edge}: ${number} was acknowledged and is not at the hub`);
    }
    return faults.slice(0, 10);
  }
}
