import type { Clock } from '../../../base/clock.ts';
import { SortedRecords } from '../../../base/collections/sorted-records.ts';
import { countSteps, type Sliced, SliceQueue } from '../../../base/time/slices.ts';
import { TurnBudget } from '../../../base/time/turn-budget.ts';
import { levelsCover } from '../../../io/mqtt/machine/topic-filter.ts';
import { keyPrefixes } from '../machine/slot/records.ts';
import type { RetainedKey } from '../machine/slot/slot-host.ts';
import { filterToPrefix } from '../machine/slot/slot-retained.ts';

/**
 * Finds the _slots_ of this node that have a retained message for a filter. A slot is a partition of the cluster's
 * retained messages, and topics are spread over the slots by hash. This is one sorted index of the topics in all of
 * them, so that a search visits no slot. It shares its entries with the slots, and so needs one pointer per message.
 *
 * The topics of a slot that has moved away are removed in time slices. Until then, a search may still name that slot.
 * A deleted topic stays until its deletion is confirmed.
 */
export class RetainedIndex {
  readonly #keys = new SortedRecords<RetainedKey>();
  readonly #clock: Clock;
  readonly #slices: SliceQueue;
  readonly #budget: TurnBudget;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#slices = new SliceQueue(clock);
    this.#budget = new TurnBudget(clock, seeksPerTurn);
  }

  set(entry: RetainedKey): void {
    this.#keys.set(entry);
  }

  /** Removes an entry, unless its slot has been loaded again and has replaced it. */
  delete(entry: RetainedKey): void {
    if (this.#keys.get(entry.key) === entry) this.#keys.delete(entry.key);
  }

  deleteLater(entries: Iterable<RetainedKey>): void {
    this.#slices.add(this.#deleteAll(entries));
  }

  /** Calls `findSlots` for each filter. All searches share a budget of seeks per turn, and wait for it in order. */
  search(filters: readonly string[]): Promise<(readonly number[] | undefined)[]> {
    const deadlineAt = this.#clock.now() + waitMsMax;
    return Promise.all(
      filters.map(async (filter) =>
        this.#budget.take(1)
          ? this.findSlots(filter)
          : this.#budget.runLater(1, () => (this.#clock.now() < deadlineAt ? this.findSlots(filter) : undefined)),
      ),
    );
  }

  /**
   * Returns the slots with a matching topic, or `undefined` if the search would take too long. It skips the ranges of
   * topics that cannot match, so `+/7/#` takes a few seeks for each distinct first level.
   */
  findSlots(filter: string): readonly number[] | undefined {
    const prefix = filterToPrefix(filter);
    const filterLevels = filter.split('/');
    const slots = new Set<number>();
    let entry = this.#keys.findFirst(prefix);
    for (let seeks = 0; entry?.key.startsWith(prefix) === true; seeks += 1) {
      if (seeks === seeksMax) return undefined;
      this.#budget.spend(1);
      const levels = entry.key.slice(keyPrefixes.retained.length).split('/');
      if (levelsCover(filterLevels, levels)) slots.add(entry.slot);
      const next = findNextCandidate(filterLevels, levels);
      entry = next === undefined ? undefined : this.#keys.findFirst(keyPrefixes.retained + next);
    }
    return [...slots];
  }

  *#deleteAll(entries: Iterable<RetainedKey>): Sliced<void> {
    const isSliceUsedUp = countSteps(deletesPerSlice);
    for (const entry of entries) {
      this.delete(entry);
      if (isSliceUsedUp()) yield;
    }
  }
}

/**
 * Returns a string above the topic, such that no topic between the two matches the filter, or `undefined` if no later
 * topic matches. The filter and the topic are given as levels.
 */
function findNextCandidate(filter: readonly string[], topic: readonly string[]): string | undefined {
  /** The levels that match so far, each followed by a slash. */
  let parent = '';
  for (const [at, level] of topic.entries()) {
    const expected = filter[at];
    if (expected === '#') break;
    if (expected === undefined) return skipChildren(parent);
    if (expected !== '+' && expected !== level) {
      // A level such as `a-b` sorts between `a` and `a/`, so the expected level can be ahead in either form.
      const rest = topic.slice(at).join('/');
      const ahead = [expected, `${expected}/`].find((candidate) => candidate > rest);
      if (ahead !== undefined) return parent + ahead;
      return at === 0 ? undefined : skipChildren(parent);
    }
    parent += `${level}/`;
  }
  return `${topic.join('/')}\0`;
}

/** Returns the first string after all that begin with `parent`, which ends with a slash. `0` is the next character. */
function skipChildren(parent: string): string {
  return `${parent.slice(0, -1)}0`;
}

/** Maximum seeks for one filter. A filter that matches this many topics has matches in nearly all slots anyway. */
const seeksMax = 1024;
/** A seek takes about 0.002 ms. */
const seeksPerTurn = 8192;
/** Maximum wait for the budget. It is shorter than the request timeout between brokers, and bounds the queue. */
const waitMsMax = 4000;
const deletesPerSlice = 2000;
