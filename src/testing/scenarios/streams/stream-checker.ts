/** Knows every record that was appended to a stream by any node, and judges what the stream and its consumer have of them. */
export class StreamChecker {
  /** Records whose receipt came. */
  readonly #acknowledged = new Set<number>();
  readonly #handled = new Set<unknown>();
  #last = -1;

  get appended(): number {
    return this.#last + 1;
  }

  get acknowledged(): number {
    return this.#acknowledged.size;
  }

  next(): number {
    return (this.#last += 1);
  }

  acknowledge(number: number): void {
    this.#acknowledged.add(number);
  }

  handle(value: unknown): void {
    this.#handled.add(value);
  }

  /** Returns what is wrong, given the values that the stream has. */
  judge(values: readonly unknown[]): readonly string[] {
    const kept = new Set(values);
    const faults = kept.size === values.length ? [] : [`${values.length - kept.size} records are there twice`];
    for (const number of this.#acknowledged) {
      if (!kept.has(number)) faults.push(`${number} was acknowledged and is not in the stream`);
    }
    for (const value of kept) if (!this.#handled.has(value)) faults.push(`${String(value)} was never handled`);
    return faults.slice(0, 10);
  }
}
