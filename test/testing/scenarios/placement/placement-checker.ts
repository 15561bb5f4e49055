/**
 * The checker of the `placement` simulation scenario. Placement hashes keys into slots, and gives each slot one owner
 * node that stores its records and handles its calls. The tested set of keys (the role) is either strict, so that a
 * slot never has two owners, or continues on both sides of a partition and merges afterwards.
 *
 * This class checks each response against all earlier ones. Each record is a list of numbers, and each change appends a
 * unique number, so lost, duplicated and resurrected changes are visible.
 */
export class PlacementChecker {
  readonly violations: string[] = [];
  /** True while each side of a partition may have its own owner of a slot. */
  allowsMultipleOwners = false;
  /** For each key, the numbers that any response has contained. */
  readonly #observed = new Map<string, Set<number>>();
  readonly #deleted = new Set<string>();
  readonly #refused = new Set<number>();
  readonly #tokens = new Map<number, { readonly token: number; readonly node: string }>();
  /** Slots of a strict role that may still have records from before the role became strict. */
  #transitioningSlots = new Set<number>();
  readonly #now: () => number;

  constructor(now: () => number) {
    this.#now = now;
  }

  get keys(): readonly string[] {
    return [...this.#observed.keys(), ...this.#deleted];
  }

  /** Records the start of a call. Pass the list in its response to the returned function. */
  begin(key: string): (numbers: readonly number[]) => void {
    const observed = this.#observed.get(key) ?? new Set<number>();
    const wasDeleted = this.#deleted.has(key);
    if (!wasDeleted) this.#observed.set(key, observed);
    const before = [...observed];
    const wasSplit = this.allowsMultipleOwners;
    return (numbers) => {
      const seen = new Set(numbers);
      if (seen.size < numbers.length) this.fail(`a change of ${key} counted twice`);
      if (numbers.some((number) => this.#refused.has(number))) this.fail(`${key} has a change that did not run`);
      for (const number of numbers) observed.add(number);
      if (wasSplit || this.allowsMultipleOwners) return;
      const missing = before.filter((number) => !seen.has(number));
      if (missing.length > 0) this.fail(`${key} lacks ${missing.slice(0, 5).join()}`);
      if (wasDeleted && seen.size > 0) this.fail(`${key} was deleted and is back`);
    };
  }

  /** Records the start of a deletion. Call the returned function if the deletion found the record and was confirmed. */
  beginDeletion(key: string): () => void {
    this.#observed.delete(key);
    return () => void this.#deleted.add(key);
  }

  /** Records that the caller of a change was told that it definitely did not run. */
  refused(number: number): void {
    this.#refused.add(number);
  }

  /**
   * Checks that a slot has only one owner while a handler runs. `nodes` are all nodes that would serve the slot now.
   */
  served(slot: number, nodes: readonly string[]): void {
    if (nodes.length > 1 && !this.allowsMultipleOwners) this.fail(`slot ${slot} is served by ${nodes.join(' and ')}`);
  }

  /** Checks the fencing token that the owner of a strict slot uses. */
  fenced(slot: number, node: string, token: number): void {
    const last = this.#tokens.get(slot);
    if (last !== undefined && (token < last.token || (token === last.token && node !== last.node))) {
      this.fail(`${node} has token ${token} of slot ${slot} after ${last.node} had ${last.token}`);
    }
    this.#tokens.set(slot, { token, node });
  }

  /**
   * Records that the role is not strict. If it becomes strict, each of these slots may still merge until it has
   * confirmed a change.
   */
  wasNonStrict(slots: readonly number[]): void {
    this.#transitioningSlots = new Set(slots);
  }

  /** Records that a slot has completed its transition to strict mode. */
  becameStrict(slot: number): void {
    this.#transitioningSlots.delete(slot);
  }

  /**
   * Checks that a node was allowed to merge a record. `isStrict` is the node's current mode, and `wantsStrict` is the
   * mode in the latest definition of the role.
   */
  merged(key: string, slot: number, mode: { readonly isStrict: boolean; readonly wantsStrict: boolean }): void {
    const isAllowed = mode.wantsStrict ? this.#transitioningSlots.has(slot) : !mode.isStrict;
    if (!isAllowed) this.fail(`the strict key ${key} was merged`);
  }

  fail(message: string): void {
    if (this.violations.length < violationsMax) this.violations.push(`at ${this.#now().toFixed(0)} ms: ${message}`);
  }
}

const violationsMax = 5;
