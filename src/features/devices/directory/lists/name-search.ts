import type { SortedPage } from '../../../../base/collections/sorted-pages.js';
import type { TurnBudget } from '../../../../base/time/turn-budget.js';
import type { ValuePlace } from '../../../../state/placement/api.js';
import type { OwnedRecords } from '../owned-records.js';
import { FirstNames } from './first-names.js';
import type { RecordSieve } from './record-sieve.js';
import { findPlaceAfter } from './sorted-names.js';

/** To sort all names takes several times as long as to look at them, so it is spread over this many searches. */
const sortingSearches = 16;
/** Names whose sorting costs as much as the work on one device. */
const sortedPerDevice = 64;
/** To look a record up by its name costs as much as to walk over this many. */
const lookUpCost = 4;

/** Finds the first names of this node that pass a sieve, with one look at each slot. */
export class NameSearch {
  readonly #records: OwnedRecords;
  readonly #throttle: TurnBudget;
  readonly #sieve: RecordSieve;
  /** The token of each slot at the start. It differs if the slot was away since. */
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

  /** The slot has moved, so the caller must ask its new owner. */
  leaveOut(slot: number): undefined {
    this.#tokens.delete(slot);
  }

  async findFirst(after: string, count: number): Promise<SortedPage<string>> {
    const { names } = this.#records;
    const sieve = this.#sieve;
    const first = new FirstNames(after, sieve.prefix, count);
    let sortsLeft = Math.ceil(this.#tokens.size / sortingSearches);
    for (const slot of this.#tokens.keys()) {
      if (sieve.isTired) await this.#throttle.awaitTurn(sieve.takeWork());
      if (!this.#keeps(slot)) continue;
      const near = this.#findNear(slot, first);
      if (near === undefined) await this.#walk(slot, first);
      else if (near.length > 0) await this.#lookUp(slot, near, first);
      // The order saves work only for a search that fills its page.
      if (sortsLeft === 0 || !first.isFull || names.find(slot) !== undefined || !this.#keeps(slot)) continue;
      sortsLeft -= 1;
      sieve.addWork(names.prepare(slot) / sortedPerDevice);
    }
    return first.toPage();
  }

  /** The names of a slot that can be among the first. `undefined` if a walk through all its records is faster. */
  #findNear(slot: number, { after, end }: FirstNames): readonly string[] | undefined {
    const sorted = this.#records.names.find(slot);
    if (sorted === undefined) return undefined;
    const from = findPlaceAfter(sorted, after);
    const to = end === undefined ? sorted.length : findPlaceAfter(sorted, end);
    return this.#sieve.needsRecords && lookUpCost * (to - from) > sorted.length ? undefined : sorted.slice(from, to);
  }

  async #walk(slot: number, first: FirstNames): Promise<void> {
    const sieve = this.#sieve;
    const isCurrent = this.#isCurrent(slot);
    const visit = (name: string, value: ValuePlace): boolean => {
      if (!first.hasCapacityFor(name)) sieve.skipName();
      else if (sieve.passesName(name) && sieve.passesRecord(name, value, isCurrent)) this.#add(first, name);
      return sieve.isTired;
    };
    for (const _ of this.#records.role.records(slot, visit)) if (!(await this.#pause(slot))) return;
  }

  async #lookUp(slot: number, names: readonly string[], first: FirstNames): Promise<void> {
    const sieve = this.#sieve;
    const isCurrent = this.#isCurrent(slot);
    for (const name of names) {
      if (!first.hasCapacityFor(name)) return;
      if (sieve.passesName(name) && this.#passesRecord(name, isCurrent)) this.#add(first, name);
      if (sieve.isTired && !(await this.#pause(slot))) return;
    }
  }

  #passesRecord(name: string, isCurrent: boolean): boolean {
    if (!this.#sieve.needsRecords) return true;
    const block = this.#records.role.read(name);
    return block !== undefined && this.#sieve.passesRecord(name, { block, start: 0, length: block.length }, isCurrent);
  }

  #add(first: FirstNames, name: string): void {
    first.add(name);
    this.#sieve.addWork(1 / sortedPerDevice);
  }

  #isCurrent(slot: number): boolean {
    return this.#sieve.query.wanted !== undefined && this.#records.reviewer?.isCurrent(slot) === true;
  }

  /** Resolves with false if the slot has moved meanwhile. */
  async #pause(slot: number): Promise<boolean> {
    await this.#throttle.awaitTurn(this.#sieve.takeWork());
    return this.#keeps(slot);
  }

  #keeps(slot: number): boolean {
    const { role } = this.#records;
    if (role.isServing(slot) && role.tokenOf(slot) === this.#tokens.get(slot)) return true;
    this.leaveOut(slot);
    return false;
  }
}
