import type { Session, Subscription } from '../session.ts';
import type { SharedMember, SlotRoute } from './commands.ts';
import { cover } from './covering-filters.ts';
import { FilterHashList } from './filter-hashes.ts';
import { encode } from './layout.ts';
import { keyPrefixes, type PlainSubscription, recordLayouts } from './records.ts';
import type { StoredSubscriber } from './slot-host.ts';
import type { SlotJournal } from './slot-journal.ts';
import type { SlotClient } from './slot-queues.ts';
import { findFilterCost } from '../../../../cluster/access/machine/quotas.ts';

/**
 * The subscriptions of the MQTT sessions in a slot, which is a subset of the client ids with one owner node. Changes go
 * to the slot's journal, which writes them as replicated records.
 *
 * The class also derives the slot's route, from which the brokers learn what messages to send to this slot: the
 * hashes of the filters, a short list of filters that covers them, and the members of shared subscriptions.
 */
export class SlotSubscriptions {
  /** The shared subscriptions, with their clients. */
  readonly members: Map<Subscription, SlotClient> = new Map();
  /** The stamp of the last route that has reached every broker. The driver sets it. */
  knownStamp: number | undefined;
  readonly #journal: SlotJournal;
  /**
   * The subscriptions that are not shared and for which the slot queues messages: those above QoS 0, or all with
   * `queueQos0`.
   */
  readonly #subscribers = new Map<Subscription, StoredSubscriber>();
  /** A short list of filters that covers all of `#subscribers`. It may also cover removed ones. */
  #filters: readonly string[] = [];
  /** The hashes of the filters of `#subscribers`. It may also have removed ones. */
  #hashes = new FilterHashList();
  /** Number of subscriptions that were removed since `#filters` and `#hashes` were last rebuilt. */
  #removedCount = 0;
  #matchesAll = false;
  /** The cached route, or `undefined` if it must be rebuilt. */
  #route: SlotRoute | undefined;

  constructor(journal: SlotJournal) {
    this.#journal = journal;
    this.#route = { slot: journal.slot, stamp: 0, filters: [], members: [] };
  }

  /** The slot's route. It stays the same object until something changes, so callers can compare by identity. */
  get route(): SlotRoute {
    // Rebuild the filters once the removed subscriptions outnumber the remaining ones.
    if (this.#removedCount > this.#subscribers.size) {
      this.#filters = [];
      this.#hashes = new FilterHashList();
      for (const { filter } of this.#subscribers.keys()) this.#addToRoute(filter);
      this.#removedCount = 0;
      this.invalidateRoute();
    }
    return (this.#route ??= {
      slot: this.#journal.slot,
      stamp: this.#journal.nextStamp(),
      filters: this.#matchesAll ? ['#'] : this.#filters,
      hashes: this.#matchesAll ? undefined : this.#hashes.value,
      members: Array.from(this.members, ([subscription, client]) => toMember(client, subscription)),
    });
  }

  /** True if every broker has the current route. */
  get isRouteKnown(): boolean {
    return this.#route !== undefined && this.#route.stamp === this.knownStamp;
  }

  /** Estimates the size of the route, without building it. */
  get routeBytes(): number {
    return (this.#hashes.value?.digits.length ?? 0) + this.members.size * memberBytes;
  }

  /**
   * Sets whether the route matches every message. It must do so while some of the slot's sessions may be on unreachable
   * nodes, because their subscriptions are unknown.
   */
  setMatchAll(matchesAll: boolean): void {
    if (matchesAll !== this.#matchesAll) this.invalidateRoute();
    this.#matchesAll = matchesAll;
  }

  invalidateRoute(): void {
    this.#route = undefined;
  }

  /**
   * Called when a client connects or disconnects. That changes the route if it is a member of a shared subscription.
   */
  onConnection({ session }: SlotClient): void {
    for (const { group } of session?.subscriptions.values() ?? []) if (group !== undefined) this.invalidateRoute();
  }

  /** Adds or replaces a subscription. Its `text` is the filter as the client sent it, including any `$share/name/`. */
  add(client: SlotClient, session: Session, subscription: PlainSubscription): void {
    const { clientId, record } = client;
    // Most devices repeat their subscriptions at each login, so skip the write if nothing has changed. The record's
    // newer time matters only when the two sides of a partition are merged, and a strict slot never has two owners
    // whose records could be merged.
    if (
      this.#journal.host.isStrict?.() === true &&
      isSame(subscription, session.subscriptions.get(subscription.text))
    ) {
      return;
    }
    const [size, removedCount] = [this.#subscribers.size, this.#removedCount];
    this.forget(client, subscription.text);
    this.restore(client, session, subscription);
    // A subscription that replaces itself leaves no stale filter in the route.
    if (this.#subscribers.size === size) this.#removedCount = removedCount;
    const value = encode(recordLayouts.subscription, {
      at: this.#journal.now,
      clientId,
      account: record.account,
      subscription,
    });
    this.#journal.write(subscriptionKey(clientId, subscription.text), value);
  }

  delete(client: SlotClient, text: string): void {
    this.forget(client, text);
    this.#journal.write(subscriptionKey(client.clientId, text), undefined);
  }

  /**
   * Deletes all subscriptions of a session. It updates the counters only once, because a session can have very many.
   */
  deleteAll(client: SlotClient, session: Session): void {
    const keyPrefix = subscriptionKey(client.clientId, '');
    for (const text of session.subscriptions.keys()) this.#journal.write(keyPrefix + text, undefined);
    this.forgetAll(client, session);
  }

  /** Like `deleteAll`, in memory only. */
  forgetAll({ record, holding }: SlotClient, { subscriptions }: Session): void {
    if (subscriptions.size === 0) return;
    // Only the subscriptions of a persistent session (`isStored`) are counted here. `holding` charges them, and their
    // memory, to the quota of the client's user.
    const storedCount = record.isStored ? subscriptions.size : 0;
    let bytes = 0;
    for (const subscription of subscriptions.values()) {
      bytes += findFilterCost(subscription.text);
      this.#stopMatching(subscription);
    }
    subscriptions.clear();
    this.#journal.host.counters.subscriptions -= storedCount;
    holding?.add('filters', -storedCount, -bytes);
  }

  /** Like `add`, in memory only. */
  restore(client: SlotClient, session: Session, plain: PlainSubscription): void {
    const { host, slot } = this.#journal;
    // `mayRead` is unset, because read permissions are checked on the node where the client is connected.
    const subscription = { ...plain, mayRead: undefined };
    session.subscriptions.set(plain.text, subscription);
    if (client.record.isStored) host.counters.subscriptions += 1;
    client.holding?.add('filters', client.record.isStored ? 1 : 0, findFilterCost(plain.text));
    if (plain.group !== undefined) {
      this.members.set(subscription, client);
      this.invalidateRoute();
    } else if (plain.qos > 0 || host.limits.queueQos0) {
      const subscriber = { slot, session, subscription, isEnded: false };
      this.#subscribers.set(subscription, subscriber);
      host.subscribers.add(plain.filter, subscriber);
      this.#addToRoute(plain.filter);
    }
  }

  /** Like `delete`, in memory only. */
  forget({ session, record, holding }: SlotClient, text: string): void {
    const { host } = this.#journal;
    const subscription = session?.subscriptions.get(text);
    if (subscription === undefined) return;
    session?.subscriptions.delete(text);
    if (record.isStored) host.counters.subscriptions -= 1;
    holding?.add('filters', record.isStored ? -1 : 0, -findFilterCost(text));
    this.#stopMatching(subscription);
  }

  #addToRoute(filter: string): void {
    const [filters, hashes] = [this.#filters, this.#hashes.value];
    this.#filters = cover(filters, filter);
    this.#hashes.add(filter);
    if (filters !== this.#filters || hashes !== this.#hashes.value) this.invalidateRoute();
  }

  #stopMatching(subscription: Subscription): void {
    if (subscription.group !== undefined && this.members.delete(subscription)) this.invalidateRoute();
    const subscriber = this.#subscribers.get(subscription);
    if (subscriber === undefined) return;
    this.#subscribers.delete(subscription);
    this.#journal.host.subscribers.delete(subscription.filter, subscriber);
    this.#removedCount += 1;
  }
}

/** Nominal size of a member of a shared subscription in a route. */
const memberBytes = 128;

function isSame(one: PlainSubscription, other: PlainSubscription | undefined): boolean {
  return (
    one.qos === other?.qos &&
    one.id === other.id &&
    one.noLocal === other.noLocal &&
    one.retainAsPublished === other.retainAsPublished
  );
}

function toMember({ clientId, record }: SlotClient, subscription: PlainSubscription): SharedMember {
  const { connection, state, isStored, account: user } = record;
  const node = state === 'connected' ? connection.node : undefined;
  return { clientId, connection: connection.id, node, connectedAt: connection.at, isStored, user, subscription };
}

function subscriptionKey(clientId: string, text: string): string {
  return `${keyPrefixes.subscription}${clientId}\0${text}`;
}
