/** Knows every answer that callers got, and judges the next ones. Each record is a list of numbers, and each change adds a new number. */
export class PlacementChecker {
  readonly faults: string[] = [];
  /** While true, each half may have its own owner. */
  isSplit = false;
  /** For each key the numbers that an answer has shown. */
  readonly #shown = new Map<string, Set<number>>();
  readonly #deleted = new Set<string>();
  readonly #refused = new Set<number>();
  readonly #tokens = new Map<number, { readonly token: number; readonly node: string }>();
  /** Slots of a strict role that may still have records from before it was strict. */
  #changing = new Set<number>();
  readonly #now: () => number;

  constructor(now: () => number) {
    this.#now = now;
  }

  get keys(): readonly string[] {
    return [...this.#shown.keys(), ...this.#deleted];
  }

  /** A call begins. The returned function takes the list of its answer. */
  begin(key: string): (numbers: readonly number[]) => void {
    const shown = this.#shown.get(key) ?? new Set<number>();
    const wasDeleted = this.#deleted.has(key);
    if (!wasDeleted) this.#shown.set(key, shown);
    const before = [...shown];
    const wasSplit = this.isSplit;
    return (numbers) => {
      const seen = new Set(numbers);
      if (seen.size < numbers.length) this.fail(`a change of ${key} counted twice`);
      if (numbers.some((number) => this.#refused.has(number))) this.fail(`${key} has a change that did not run`);
      for (const number of numbers) shown.add(number);
      if (wasSplit || this.isSplit) return;
      const missing = before.filter((number) => !seen.has(number));
      if (missing.length > 0) this.fail(`${key} lacks ${missing.slice(0, 5).join()}`);
      if (wasDeleted && seen.size > 0) this.fail(`${key} was deleted and is back`);
    };
  }

  /** A deletion begins. The returned function says that it found the record and was confirmed. */
  beginDeletion(key: string): () => void {
    this.#shown.delete(key);
    return () => void this.#deleted.add(key);
  }

  /** The caller of this change learned that it surely did not run. */
  refused(number: number): void {
    this.#refused.add(number);
  }

  /** A handler runs while these nodes would answer for its slot. */
  served(slot: number, nodes: readonly string[]): void {
    if (nodes.length > 1 && !this.isSplit) this.fail(`slot ${slot} is served by ${nodes.join(' and ')}`);
  }

  /** The owner of a strict slot acts with a token. */
  fenced(slot: number, node: string, token: number): void {
    const last = this.#tokens.get(slot);
    if (last !== undefined && (token < last.token || (token === last.token && node !== last.node))) {
      this.fail(`${node} has token ${token} of slot ${slot} after ${last.node} had ${last.token}`);
    }
    this.#tokens.set(slot, { token, node });
  }

  /** The role is not strict. When it becomes strict, each of these slots may merge until it has confirmed a change. */
  wasPlain(slots: readonly number[]): void {
    this.#changing = new Set(slots);
  }

  /** The change to strict is over for this slot. */
  becameStrict(slot: number): void {
    this.#changing.delete(slot);
  }

  /** A node merged a record. `isStrict` is its mode, and `wantsStrict` is the newest definition. */
  merged(key: string, slot: number, mode: { readonly isStrict: boolean; readonly wantsStrict: boolean }): void {
    const isAllowed = mode.wantsStrict ? this.#changing.has(slot) : !mode.isStrict;
    if (!isAllowed) this.fail(`the strict key ${key} was merged`);
  }

  fail(text: string): void {
    if (this.faults.length < faultsMax) this.faults.push(`at ${this.#now().toFixed(0)} ms: ${text}`);
  }
}

const faultsMax = 5;
