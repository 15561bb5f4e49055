import type { Clock } from '../../../base/clock.ts';
import { countSteps, type Sliced, SliceQueue } from '../../../base/time/slices.ts';
import { FilterTree } from '../../../io/mqtt/machine/filter-tree.ts';
import type { Session, Subscription } from '../machine/session.ts';
import type { MatchingSession, StoredSubscriber } from '../machine/slot/slot-host.ts';

const deletesPerSlice = 500;
const cachedTopicsMax = 10_000;
/**
 * Longest topic that is cached. Longer topics and larger results would take too much memory, and the search is only a
 * small part of their cost.
 */
const cachedTopicLengthMax = 256;
const cachedSubscriptionsMax = 4;

/**
 * Finds the persistent sessions that must queue a published message. It is one filter tree over the subscriptions in
 * all _slots_ that this node owns, so that a topic is matched once and not once per slot. A slot is a partition of the
 * cluster's sessions.
 *
 * A session can end, or a slot move away, with very many filters in one step. Those filters stop matching immediately,
 * and are removed from the tree later, in time slices.
 */
export class StoredSubscribers {
  readonly #tree = new FilterTree<StoredSubscriber>();
  readonly #slices: SliceQueue;
  /** Subscribers that are marked as ended but are still in the tree. A list is much faster to fill than a set. */
  readonly #ended: (readonly [filter: string, subscriber: StoredSubscriber])[] = [];
  /** Cache of the matching sessions of recently used topics. Every change of a subscription clears it. */
  readonly #cache = new Map<string, readonly MatchingSession[]>();

  constructor(clock: Clock) {
    this.#slices = new SliceQueue(clock);
  }

  /** Adds a subscriber. Each subscriber has one filter, and may be added only once. */
  add(filter: string, subscriber: StoredSubscriber): void {
    this.#tree.add(filter, subscriber);
    if (this.#cache.size > 0) this.#cache.clear();
  }

  delete(filter: string, subscriber: StoredSubscriber): void {
    subscriber.isEnded = true;
    if (this.#cache.size > 0) this.#cache.clear();
    if (this.#ended.push([filter, subscriber]) === 1) this.#slices.add(this.#sweep());
  }

  /** Returns the sessions with a matching subscription, without duplicates. */
  find(topic: string): readonly MatchingSession[] {
    return this.#cache.get(topic) ?? this.#search(topic);
  }

  #search(topic: string): readonly MatchingSession[] {
    const found = new Map<Session, MatchingSession & { readonly subscriptions: Subscription[] }>();
    let count = 0;
    this.#tree.match(topic, (subscribers) => {
      for (const { slot, session, subscription, isEnded } of subscribers) {
        if (isEnded) continue;
        count += 1;
        const match = found.get(session);
        if (match === undefined) found.set(session, { slot, session, subscriptions: [subscription] });
        else match.subscriptions.push(subscription);
      }
    });
    const sessions = [...found.values()];
    if (count > cachedSubscriptionsMax || topic.length > cachedTopicLengthMax) return sessions;
    if (this.#cache.size >= cachedTopicsMax) this.#cache.clear();
    this.#cache.set(topic, sessions);
    return sessions;
  }

  *#sweep(): Sliced<void> {
    const isSliceUsedUp = countSteps(deletesPerSlice);
    for (let last = this.#ended.pop(); last !== undefined; last = this.#ended.pop()) {
      this.#tree.delete(...last);
      if (isSliceUsedUp() && this.#ended.length > 0) yield;
    }
  }
}
