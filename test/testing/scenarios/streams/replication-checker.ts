import type { StreamEvent } from '../../../../src/state/streams/api.ts';

/**
 * The checker of the stream replication scenario. It tracks the acknowledged appends, each with a unique value, and the
 * events that the stream's consumer has handled. In the end, the stream must contain each of them exactly once.
 */
export class ReplicationChecker {
  /** The sequence of each value that was acknowledged or handled. */
  readonly #confirmedSequences = new Map<unknown, number | undefined>();
  readonly #handled = new Set<unknown>();

  /** The number of values that the stream must contain. */
  get promised(): number {
    return this.#confirmedSequences.size;
  }

  /**
   * Records that an append was acknowledged at the position `sequence`. The position is unknown for an append at an
   * edge, which is a remote node that forwards its records to the cluster later.
   */
  acknowledge(value: unknown, sequence?: number): void {
    this.#confirmedSequences.set(value, this.#confirmedSequences.get(value) ?? sequence);
  }

  handle({ value, sequence }: StreamEvent): void {
    this.#handled.add(value);
    this.acknowledge(value, sequence);
  }

  /**
   * Checks the stream's events, and returns up to 10 violations. With `keepsSequences`, each record must still have its
   * original sequence. Otherwise, merging the two sides of a partition may have renumbered records.
   */
  findViolations(events: readonly StreamEvent[], keepsSequences: boolean): readonly string[] {
    const faults: string[] = [];
    const found = new Map<unknown, number>();
    let lastEdgeValue = -1;
    for (const { value, sequence, edge } of events) {
      if (found.has(value)) faults.push(`${String(value)} is there twice`);
      if (!this.#handled.has(value)) faults.push(`${String(value)} was never handled`);
      found.set(value, sequence);
      // `edge` is set on records that the edge forwarded. The edge appends increasing values, which must stay in order.
      if (edge === undefined || !keepsSequences) continue;
      if (Number(value) < lastEdgeValue) faults.push(`${String(value)} of the edge came after ${lastEdgeValue}`);
      lastEdgeValue = Number(value);
    }
    for (const [value, sequence] of this.#confirmedSequences) {
      const actual = found.get(value);
      if (actual === undefined) faults.push(`${String(value)} was confirmed and is missing`);
      else if (keepsSequences && actual !== (sequence ?? actual)) {
        faults.push(`${String(value)} was record ${sequence} and is ${actual}`);
      }
    }
    return faults.slice(0, 10);
  }
}
