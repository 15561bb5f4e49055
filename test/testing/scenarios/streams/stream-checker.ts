/**
 * The checker of the `streams` simulation scenario. Each record's value is a unique number from `next`. In the end, the
 * stream must contain every acknowledged record, none twice, and the consumer must have handled all that it contains.
 */
export class StreamChecker {
  /** Records whose append was acknowledged. */
  readonly #acknowledged = new Set<number>();
  readonly #handled = new Set<unknown>();
  #lastValue = -1;

  get appended(): number {
    return this.#lastValue + 1;
  }

  get acknowledged(): number {
    return this.#acknowledged.size;
  }

  /** Returns the value for the next record: 0, 1, 2 and so on. */
  next(): number {
    return (this.#lastValue += 1);
  }

  acknowledge(number: number): void {
    this.#acknowledged.add(number);
  }

  handle(value: unknown): void {
    this.#handled.add(value);
  }

  /** Checks the values in the stream, and returns up to 10 violations. */
  findViolations(values: readonly unknown[]): readonly string[] {
    const stored = new Set(values);
    const faults = stored.size === values.length ? [] : [`${values.length - stored.size} records are there twice`];
    for (const number of this.#acknowledged) {
      if (!stored.has(number)) faults.push(`${number} was acknowledged and is not in the stream`);
    }
    for (const value of stored) if (!this.#handled.has(value)) faults.push(`${String(value)} was never handled`);
    return faults.slice(0, 10);
  }
}
