import { BoundedQueue } from '../../base/collections/bounded-queue.ts';
import type { TopicPattern } from '../../base/topic.ts';
import type { Random } from '../../base/random.ts';
import { type AsyncContext, captureContext } from '../../io/nodejs/async-context.ts';
import { chooseCandidate, type Candidate } from './machine/group.ts';
import { TopicTrie, type TopicMatch } from './machine/topic-trie.ts';
import { noHeaders, type SharedEvent } from './event.ts';
import { isForFollowers, isTelemetryTopic, namesHistoryTopics } from './followers.ts';
import { Barrier } from './barrier.ts';
import {
  buildPlan,
  buildPlanOfOne,
  invalidatePlanOfOne,
  type Recipients,
  type RecipientGroup,
  type DeliveryPlan,
} from './delivery-plan.ts';
import type { Subscriber } from './subscriber.ts';
import type { SubscriptionFilter } from './subscription-filter.ts';

/**
 * Matches topics against the subscriptions of this node, and delivers events to them in order of priority. It serves
 * both the events that this node publishes and those that arrive from other nodes. The caller gets the recipients from
 * `find`, chooses one member of each group, and passes both to `deliver`.
 *
 * Events that a handler publishes are delivered after the current event has reached everyone, so that all subscriptions
 * see the same order.
 */
export class LocalDelivery {
  readonly #trie = new TopicTrie<Subscriber, DeliveryPlan>(buildPlan, { buildOne: buildPlanOfOne });
  readonly #random: Random;
  /** Events that handlers have published during the current delivery, in order. */
  readonly #deferred = new BoundedQueue<DeferredDelivery>(deferredMax);
  /** The members of each `least-pending` group, whatever their patterns. */
  readonly #leastPendingGroups = new Map<string, Set<Subscriber>>();
  /** True while `deliver` is on the call stack. */
  #delivering = false;

  constructor(random: Random) {
    this.#random = random;
  }

  /** Returns the normal form of a topic and its cached delivery plan. Throws `invalid-topic`. */
  find(topic: string): TopicMatch<DeliveryPlan> {
    return this.#trie.find(topic);
  }

  /** Returns the recipients of a broadcast: the subscriptions that share at least one topic with the patterns. */
  findOverlap(patterns: readonly TopicPattern[]): DeliveryPlan {
    return this.#trie.findOverlap(patterns);
  }

  add(subscriber: Subscriber): void {
    for (const pattern of subscriber.filter.patterns) this.#trie.add(pattern, subscriber);
    const { group } = subscriber.options;
    if (group?.strategy !== 'least-pending') return;
    this.#leastPendingGroups.set(group.name, (this.#leastPendingGroups.get(group.name) ?? new Set()).add(subscriber));
  }

  remove(subscriber: Subscriber): void {
    for (const pattern of subscriber.filter.patterns) this.#trie.remove(pattern, subscriber);
    const { group } = subscriber.options;
    if (group === undefined) return;
    const members = this.#leastPendingGroups.get(group.name);
    if (members?.delete(subscriber) === true && members.size === 0) this.#leastPendingGroups.delete(group.name);
  }

  /**
   * Counts the queued and running events of a `least-pending` group on this node, or only those of one `member`.
   * Returns `undefined` if the group has another strategy, or no such member.
   */
  findLoad(group: string, member: Subscriber | undefined): number | undefined {
    // This runs for each group of each event from another node, and most nodes have no such group.
    const members = this.#leastPendingGroups.size === 0 ? undefined : this.#leastPendingGroups.get(group);
    if (members === undefined) return undefined;
    if (member !== undefined) return members.has(member) ? member.inFlight : undefined;
    let load = 0;
    for (const { inFlight } of members) load += inFlight;
    return load;
  }

  /**
   * Restricts a subscription to local events, by turning off its option `broker`. The other nodes MUST already have
   * been told to stop sending to it.
   */
  keepLocal(subscriber: Subscriber): void {
    this.remove(subscriber);
    subscriber.options = { ...subscriber.options, broker: false };
    invalidatePlanOfOne(subscriber);
    this.add(subscriber);
  }

  /** Replaces the patterns of a subscription: adds the new ones first, then removes the old ones. */
  update(subscriber: Subscriber, filter: SubscriptionFilter): void {
    const old = subscriber.filter;
    const retained = new Set(filter.patterns.map(({ text }) => text));
    subscriber.filter = filter;
    subscriber.state.revision += 1;
    for (const pattern of filter.patterns) this.#trie.add(pattern, subscriber);
    for (const pattern of old.patterns) if (!retained.has(pattern.text)) this.#trie.remove(pattern, subscriber);
    // Invalidate cached plans even if the patterns match the same topics. The update may have changed the names of
    // their captures, or the set of values to which `filter.only` restricts a segment.
    this.#trie.invalidate();
  }

  /** Chooses the member of a group on this node that gets an event. */
  chooseMember(group: RecipientGroup, key: string): Subscriber | undefined {
    if (group.members.length === 1) return group.members[0];
    const candidates = group.members.map(memberToCandidate);
    return group.members[chooseCandidate(group.strategy, candidates, key, this.#random)];
  }

  /**
   * Delivers an event to the subscriptions outside groups and to the `chosen` group members. If the publisher waits for
   * the handlers, it passes a `Barrier`, a countdown latch that stays closed until each of them has finished. Returns
   * how many subscriptions accepted the event. A re-entrant call queues the event, and returns the number of
   * recipients.
   */
  deliver(recipients: Recipients, chosen: readonly Subscriber[], event: SharedEvent, handlersDone?: Barrier): number {
    if (this.#delivering) {
      return this.#defer({ recipients, chosen, event, done: handlersDone, context: captureContext() });
    }
    this.#delivering = true;
    try {
      const acceptedCount = deliverNow(recipients, chosen, event, handlersDone);
      this.#deliverDeferred();
      return acceptedCount;
    } finally {
      this.#delivering = false;
    }
  }

  #deliverDeferred(): void {
    for (let next = this.#deferred.shift(); next !== undefined; next = this.#deferred.shift()) {
      next.context.runInAsyncScope(deliverNow, undefined, next.recipients, next.chosen, next.event, next.done);
      next.done?.settle(true);
    }
  }

  #defer(deferred: DeferredDelivery): number {
    if (!this.#deferred.push(deferred)) {
      deferred.done?.addDrop();
      return 0;
    }
    deferred.done?.hold();
    return deferred.recipients.receipt.local + deferred.chosen.length;
  }
}

/** Maximum number of events that handlers may publish during one delivery. Further events are reported as dropped. */
const deferredMax = 1_000_000;

interface DeferredDelivery {
  readonly context: AsyncContext;
  readonly recipients: Recipients;
  readonly chosen: readonly Subscriber[];
  readonly event: SharedEvent;
  readonly done: Barrier | undefined;
}

function deliverNow(
  recipients: Recipients,
  chosen: readonly Subscriber[],
  event: SharedEvent,
  done: Barrier | undefined,
): number {
  if (event.headers !== noHeaders && isForFollowers(event)) {
    return offerToFollowers(recipients.plain.concat(chosen), event, done);
  }
  if (recipients.tiered) return deliverTiers([...recipients.plain, ...chosen].toSorted(byPriority), event, done);
  if (done !== undefined) return offerConfirmed(recipients.plain, event, done) + offerConfirmed(chosen, event, done);
  let acceptedCount = 0;
  const { only: soleUngrouped } = recipients;
  if (soleUngrouped !== undefined) acceptedCount = soleUngrouped.offer(event) ? 1 : 0;
  else acceptedCount = offerEach(recipients.plain, event);
  for (let index = 0; index < chosen.length; index += 1) {
    if (chosen[index]?.offer(event) === true) acceptedCount += 1;
  }
  return acceptedCount;
}

/**
 * Delivers an event that scalebus itself publishes: a span, a log line, or a command or alarm for the device history.
 * Only subscriptions whose pattern names such topics explicitly get it. For example, nodes publish their log lines
 * while an operator subscribes to `/logging/**`, and a rule for `/**` must not start acting on them because of that.
 */
function offerToFollowers(all: readonly Subscriber[], event: SharedEvent, done: Barrier | undefined): number {
  const namesTopicExplicitly = isTelemetryTopic(event.topic) ? isTelemetryTopic : namesHistoryTopics;
  const followers = all.filter(({ filter }) => filter.matching(event.topic).some((text) => namesTopicExplicitly(text)));
  return deliverTiers(followers.toSorted(byPriority), event, done);
}

function offerEach(subscribers: readonly Subscriber[], event: SharedEvent): number {
  let acceptedCount = 0;
  for (let index = 0; index < subscribers.length; index += 1) {
    if (subscribers[index]?.offer(event) === true) acceptedCount += 1;
  }
  return acceptedCount;
}

function offerConfirmed(subscribers: readonly Subscriber[], event: SharedEvent, done: Barrier): number {
  let acceptedCount = 0;
  for (const subscriber of subscribers) if (subscriber.offerConfirmed(event, done)) acceptedCount += 1;
  return acceptedCount;
}

/**
 * Offers an event to subscriptions that are sorted by priority. Those of one priority form a tier, which waits for the
 * previous tier.
 */
function deliverTiers(sorted: readonly Subscriber[], event: SharedEvent, done: Barrier | undefined): number {
  let acceptedCount = 0;
  let previousTier: Barrier | undefined;
  let tier: Barrier | undefined;
  let priority: number | undefined;
  for (const subscriber of sorted) {
    if (tier === undefined || subscriber.options.priority !== priority) {
      // A barrier starts with one count, so that it cannot open before its whole tier was offered the event.
      tier?.settle(true);
      previousTier = tier;
      tier = new Barrier();
      // The tier finishes after the previous one, even if none of its subscriptions accepts the event.
      if (previousTier !== undefined) tier.include(previousTier);
      priority = subscriber.options.priority;
    }
    const isAccepted =
      done === undefined
        ? subscriber.offer(event, previousTier, tier)
        : subscriber.offerConfirmed(event, done, previousTier, tier);
    if (isAccepted) acceptedCount += 1;
  }
  tier?.settle(true);
  return acceptedCount;
}

function byPriority(left: Subscriber, right: Subscriber): number {
  return left.options.priority - right.options.priority || left.order - right.order;
}

/** True for a subscription with `overflow: 'block'` that has no capacity for one more event. */
export function isFull(subscriber: Subscriber): boolean {
  return subscriber.options.overflow === 'block' && !subscriber.hasCapacity;
}

function memberToCandidate(member: Subscriber): Candidate {
  return {
    // `by-key` hashes this name. Other nodes choose among `block` members themselves and know them by the same creation
    // number, so every publisher maps a key to the same member.
    name: String(member.order),
    epoch: 0,
    order: member.order,
    local: true,
    members: 1,
    inFlight: member.inFlight,
    isFull: isFull(member),
    progress: member.progress,
  };
}
