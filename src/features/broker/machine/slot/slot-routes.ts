import { FilterTree } from '../../../../io/mqtt/machine/filter-tree.ts';
import { SharedGroup } from '../shared-group.ts';
import type { SlotRoute } from './commands.ts';
import { FilterHashIndex } from './filter-hashes.ts';

/**
 * Lets a broker decide where to send a published message. Persistent sessions and shared subscriptions are kept in
 * slots, which are subsets of the client ids, each with one owner node. A slot announces a route: the filters of its
 * stored subscriptions, as hashes or as a few wider filters, and its members of shared subscriptions. This class holds
 * the routes of all slots, as one broker knows them.
 *
 * A route is uncertain while it may be out of date. Such a slot gets every message, so that none of its sessions misses
 * one.
 */
export class SlotRoutes {
  readonly #routes = new Map<number, SlotRoute>();
  readonly #uncertain = new Set<number>();
  readonly #hashes = new FilterHashIndex();
  /**
   * Maps filters to slots, for the routes without hashes. Filters and topics are prefixed with `/`, so that wildcards
   * also match topics that begin with `$`.
   */
  readonly #slots = new FilterTree<number>();
  /** The shared subscriptions, by their full filter including `$share/name/`. */
  readonly #groups = new Map<string, SharedGroup>();
  readonly #groupTree = new FilterTree<SharedGroup>();
  /** Caches the results of `findSlots`. */
  readonly #slotsOfTopic = new Map<string, readonly number[]>();
  /** `#uncertain` as an array, or `undefined` if that must be rebuilt. */
  #uncertainList: readonly number[] | undefined;
  #filterCount = 0;

  /** Number of slots whose route has been received. */
  get size(): number {
    return this.#routes.size;
  }

  /** True if any shared subscription exists. */
  get hasGroups(): boolean {
    return this.#groups.size > 0;
  }

  /**
   * Marks a route as uncertain, because the slot may have a new owner. Its version (`stamp`) is reset, because the new
   * owner's stamps may be lower after a partition.
   */
  markUncertain(slot: number): void {
    const current = this.#routes.get(slot);
    if (current !== undefined) this.#routes.set(slot, { ...current, stamp: 0 });
    this.#uncertain.add(slot);
    this.#uncertainList = undefined;
    this.#slotsOfTopic.clear();
  }

  markCertain(slot: number): void {
    this.#uncertain.delete(slot);
    this.#uncertainList = undefined;
    this.#slotsOfTopic.clear();
  }

  /** Stores a route, unless a later one is known. */
  set(route: SlotRoute): void {
    const current = this.#routes.get(route.slot);
    if (current !== undefined && current.stamp > route.stamp) return;
    if (current !== undefined) this.#remove(current);
    this.#routes.set(route.slot, route);
    this.#slotsOfTopic.clear();
    this.#filterCount += route.filters.length;
    this.#hashes.replace(route.slot, current?.hashes, route.hashes);
    if (route.hashes === undefined) for (const filter of route.filters) this.#slots.add(`/${filter}`, route.slot);
    for (const member of route.members) {
      // `text` is the full filter, and `filter` is the part after `$share/name/`.
      const { text, filter } = member.subscription;
      const group = this.#groups.get(text) ?? new SharedGroup(text);
      this.#groups.set(text, group);
      this.#groupTree.add(filter, group);
      group.add(member);
    }
  }

  /** The slots that may have a stored subscription for a topic. */
  findSlots(topic: string): readonly number[] {
    if (this.#filterCount === 0) return (this.#uncertainList ??= [...this.#uncertain]);
    return this.#slotsOfTopic.get(topic) ?? this.#matchSlots(topic);
  }

  /** The shared subscriptions for a topic. */
  findGroups(topic: string): readonly SharedGroup[] {
    return this.#groups.size === 0 ? none : collect(this.#groupTree, topic);
  }

  findGroup(text: string): SharedGroup | undefined {
    return this.#groups.get(text);
  }

  #matchSlots(topic: string): readonly number[] {
    const uncertain = (this.#uncertainList ??= [...this.#uncertain]);
    const found = [...this.#hashes.find(topic), ...collect(this.#slots, `/${topic}`)];
    const matching = new Set(found.filter((slot) => !this.#uncertain.has(slot)));
    const slots = matching.size === 0 ? uncertain : [...uncertain, ...matching];
    if (this.#slotsOfTopic.size >= cachedTopicsMax) this.#slotsOfTopic.clear();
    this.#slotsOfTopic.set(topic, slots);
    return slots;
  }

  #remove({ slot, filters, hashes, members }: SlotRoute): void {
    this.#filterCount -= filters.length;
    if (hashes === undefined) for (const filter of filters) this.#slots.delete(`/${filter}`, slot);
    for (const member of members) {
      const { text, filter } = member.subscription;
      const group = this.#groups.get(text);
      group?.delete(member);
      if (group?.size !== 0) continue;
      this.#groups.delete(text);
      this.#groupTree.delete(filter, group);
    }
  }
}

function collect<T extends object | number>(tree: FilterTree<T>, topic: string): T[] {
  const found: T[] = [];
  tree.match(topic, (values) => {
    for (const value of values) found.push(value);
  });
  return found;
}

const none: readonly never[] = [];
const cachedTopicsMax = 10_000;
