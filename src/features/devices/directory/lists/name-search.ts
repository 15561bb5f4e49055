import type { SortedPage } from '../../../../base/collections/sorted-pages.ts';
import type { TurnBudget } from '../../../../base/time/turn-budget.ts';
import type { ValuePlace } from '../../../../state/placement/api.ts';
import type { OwnedRecords } from '../owned-records.ts';
import { FirstNames } from './first-names.ts';
import type { RecordSieve } from './record-sieve.ts';
import { findIndexAfter } from './sorted-names.ts';

/**
 * A search also sorts slots and caches their names for later searches. Sorting takes several times as long as scanning,
 * so one search sorts only one in this many slots.
 */
const slotsPerSortedSlot = 16;
/** Number of names whose sorting costs 1 in the directory's CPU budget, which is the work on one typical device. */
const sortedPerDevice = 64;
/** Looking up a record by name costs as much as scanning this many records. */
const lookUpCost = 4;

/**
 * Finds the candidates for one page of `devices.list`: the smallest names among this node's device records that pass a
 * prefilter, the sieve. Records are divided into slots, and the search makes one pass over the slots that the node
 * owns. It uses the sorted names of a slot if they are cached, and otherwise scans the slot.
 */
export class NameSearch {
  readonly #records: OwnedRecords;
  readonly #throttle: TurnBudget;
  readonly #sieve: RecordSieve;
  /** The ownership token of each slot at the start. It changes if the slot has moved away in the meantime. */
  readonly #tokens: Map<number, number>;

  constructor(records: OwnedRecords, throttle: TurnBudget, sieve: RecordSieve, slots: readonly number[]) {
    this.#records = records;
    this.#throttle = throttle;
    this.#sieve = sieve;
    this.#tokens = new Map(slots.map((slot) => [slot, records.role.tokenOf(slot)]));
  }

  /** The slots for which the results are complete. */
  get slots(): readonly number[] {
    return [...this.#tokens.keys()];
  }

  /** Excludes a slot that has moved, so that the caller queries its new owner. */
  excludeSlot(slot: number): undefined {
    this.#tokens.delete(slot);
  }

  async findFirst(after: string, count: number): Promise<SortedPage<string>> {
    const { names } = this.#records;
    const sieve = this.#sieve;
    const smallest = new FirstNames(after, sieve.prefix, count);
    let sortsLeft = Math.ceil(this.#tokens.size / slotsPerSortedSlot);
    for (const slot of this.#tokens.keys()) {
      if (sieve.shouldYield) await this.#throttle.awaitTurn(sieve.takeWork());
      if (!this.#isStillOwned(slot)) continue;
      const candidates = this.#findCandidates(slot, smallest);
      if (candidates === undefined) await this.#scanSlot(slot, smallest);
      else if (candidates.length > 0) await this.#lookUp(slot, candidates, smallest);
      // Cache the sorted names of this slot, but only once the page is full. Sorted names let a search skip everything
      // beyond the end of its page, which does not help a search with few matches.
      if (sortsLeft === 0 || !smallest.isFull || names.find(slot) !== undefined || !this.#isStillOwned(slot)) continue;
      sortsLeft -= 1;
      sieve.addWork(names.prepare(slot) / sortedPerDevice);
    }
    return smallest.toPage();
  }

  /**
   * Returns the names of a slot that are within the current bounds, or `undefined` if scanning all its records is
   * faster.
   */
  #findCandidates(slot: number, { after, end }: FirstNames): readonly string[] | undefined {
    const sorted = this.#records.names.find(slot);
    if (sorted === undefined) return undefined;
    const from = findIndexAfter(sorted, after);
    const to = end === undefined ? sorted.length : findIndexAfter(sorted, end);
    return this.#sieve.needsRecords && lookUpCost * (to - from) > sorted.length ? undefined : sorted.slice(from, to);
  }

  async #scanSlot(slot: number, smallest: FirstNames): Promise<void> {
    const sieve = this.#sieve;
    const isCurrent = this.#hasCurrentDesiredState(slot);
    const visit = (name: string, value: ValuePlace): boolean => {
      if (!smallest.isInRange(name)) sieve.skipName();
      else if (sieve.passesName(name) && sieve.passesRecord(name, value, isCurrent)) this.#add(smallest, name);
      return sieve.shouldYield;
    };
    // The iterator calls `visit` for each record, and yields only when that returns true.
    for (const _ of this.#records.role.records(slot, visit)) if (!(await this.#pause(slot))) return;
  }

  async #lookUp(slot: number, names: readonly string[], smallest: FirstNames): Promise<void> {
    const sieve = this.#sieve;
    const isCurrent = this.#hasCurrentDesiredState(slot);
    for (const name of names) {
      if (!smallest.isInRange(name)) return;
      if (sieve.passesName(name) && this.#passesRecord(name, isCurrent)) this.#add(smallest, name);
      if (sieve.shouldYield && !(await this.#pause(slot))) return;
    }
  }

  #passesRecord(name: string, isCurrent: boolean): boolean {
    if (!this.#sieve.needsRecords) return true;
    const block = this.#records.role.read(name);
    return block !== undefined && this.#sieve.passesRecord(name, { block, start: 0, length: block.length }, isCurrent);
  }

  #add(smallest: FirstNames, name: string): void {
    smallest.add(name);
    this.#sieve.addWork(1 / sortedPerDevice);
  }

  /**
   * True if the query filters by the status of the desired state, and the slot's records have that status up to date.
   * Only then may the sieve rule a record out by its stored status.
   */
  #hasCurrentDesiredState(slot: number): boolean {
    return this.#sieve.query.wanted !== undefined && this.#records.reviewer?.isCurrent(slot) === true;
  }

  /** Waits for the CPU budget. Resolves with false if the slot has moved in the meantime. */
  async #pause(slot: number): Promise<boolean> {
    await this.#throttle.awaitTurn(this.#sieve.takeWork());
    return this.#isStillOwned(slot);
  }

  #isStillOwned(slot: number): boolean {
    const { role } = this.#records;
    if (role.isServing(slot) && role.tokenOf(slot) === this.#tokens.get(slot)) return true;
    this.excludeSlot(slot);
    return false;
  }
}
