/**
 * A *delivery plan* lists the subscriptions of this node that match a topic, sorted by priority and divided into
 * groups. `LocalDelivery` caches one per topic, so that publishing needs no matching or sorting. A group is a set of
 * subscriptions of which only one gets each event.
 *
 * A plan depends on where the event comes from, because a subscription can exclude events of this node (`local: false`)
 * or of other nodes (`broker: false`). The *shared lane* is the channel on which another node sends the events for all
 * subscriptions except those with `overflow: 'block'`, which have lanes of their own.
 *
 * Most subscriptions have none of these special cases (`Subscriber.isPlain`), and get simpler plans.
 */
import type { Receipt } from './api.ts';
import { hasOwnLane, usesSharedLane } from './subscribe-options.ts';
import type { Subscriber } from './subscriber.ts';
import type { ResolvedGroup } from './subscribe-options.ts';

/** The subscriptions of this node that a topic reaches. It is computed once and cached with the topic. */
export interface DeliveryPlan {
  /** Recipients of events that this node publishes. */
  readonly own: Recipients;
  /** Recipients of events that arrive on another node's shared lane. */
  readonly foreign: Recipients;
}

/** The subscriptions that get events of one origin. */
export interface Recipients {
  /**
   * Subscriptions outside groups, by ascending priority and then oldest first. The hot path reads their number from
   * `receipt.local`.
   */
  readonly plain: readonly Subscriber[];
  /** The subscription in `plain`, if there is exactly one, which is the common case. */
  readonly only: Subscriber | undefined;
  readonly groups: readonly RecipientGroup[];
  /** The single member of each group. Set only if no group has several. */
  readonly soleMembers?: readonly Subscriber[] | undefined;
  /** True if priorities differ, so that the handlers of each priority must finish before the next ones start. */
  readonly tiered: boolean;
  /** The result of `publish` when all of `plain` accept the event and there are no other recipients. */
  readonly receipt: Receipt;
}

/** The members of one group on this node. */
export interface RecipientGroup extends ResolvedGroup {
  readonly members: readonly Subscriber[];
}

/** The receipt of an event that nobody received. */
export const emptyReceipt: Receipt = Object.freeze({ local: 0, nodes: 0, groups: 0, dropped: 0 });

/**
 * Returns the plan for a single matching subscription, or `undefined` if the plan depends on the topic. That is so with
 * `filter.only`, which restricts a topic segment to a set of values, such as certain device ids.
 */
export function buildPlanOfOne(subscriber: Subscriber): DeliveryPlan | undefined {
  if (subscriber.isPlain) return new SinglePlan(subscriber);
  if (subscriber.filter.only !== undefined) return undefined;
  let plan = plansOfOne.get(subscriber);
  if (plan === undefined) {
    plan = buildPlan([subscriber], undefined);
    plansOfOne.set(subscriber, plan);
  }
  return plan;
}

/** Invalidates the cached plan of a subscription whose options have changed. */
export function invalidatePlanOfOne(subscriber: Subscriber): void {
  plansOfOne.delete(subscriber);
}

/**
 * Plans for topics that match a single subscription, cached by subscription. A group member such as a rule may match
 * more device topics than the topic cache holds, and would otherwise rebuild the same plan again and again.
 */
const plansOfOne = new WeakMap<Subscriber, DeliveryPlan>();

/**
 * Builds the plan for all subscriptions that match a topic. A broadcast is addressed to a pattern, so it has no `topic`
 * to check against `filter.only`.
 */
export function buildPlan(subscribers: readonly Subscriber[], topic: string | undefined): DeliveryPlan {
  if (subscribers.length === 0) return emptyPlan;
  if (subscribers.length > 1 && arePlainAndSorted(subscribers)) {
    const recipients = toPlainRecipients(subscribers);
    return { own: recipients, foreign: recipients };
  }
  const matching =
    topic === undefined
      ? subscribers
      : subscribers.filter(({ filter }) => filter.only === undefined || filter.accepts(topic));
  const [first] = matching;
  if (matching.length === 1 && first?.isPlain === true) return new SinglePlan(first);
  if (matching.every(({ options }) => options.local && options.broker && !hasOwnLane(options))) {
    const recipients = buildRecipients(matching);
    return { own: recipients, foreign: recipients };
  }
  return {
    own: buildRecipients(matching.filter(({ options }) => options.local)),
    foreign: buildRecipients(matching.filter(({ options }) => options.broker && usesSharedLane(options))),
  };
}

/**
 * Checks whether no subscription is a special case, and all have the same priority and are already sorted. This fast
 * path needs one pass; with thousands of subscriptions scattered in memory, each further pass is slow.
 */
function arePlainAndSorted(subscribers: readonly Subscriber[]): boolean {
  const priority = subscribers[0]?.options.priority;
  let order = -Infinity;
  for (const subscriber of subscribers) {
    if (!subscriber.isPlain || subscriber.options.priority !== priority || subscriber.order < order) return false;
    order = subscriber.order;
  }
  return true;
}

function toPlainRecipients(ungrouped: readonly Subscriber[]): Recipients {
  const receipt = Object.freeze({ local: ungrouped.length, nodes: 0, groups: 0, dropped: 0 });
  return { plain: ungrouped, only: undefined, groups: [], soleMembers: undefined, tiered: false, receipt };
}

/**
 * The plan of a single subscription without special cases. Every unique topic creates one, so it is one small object,
 * which serves as the plan and as both of its `Recipients`.
 */
class SinglePlan implements DeliveryPlan, Recipients {
  readonly only: Subscriber;

  constructor(subscriber: Subscriber) {
    this.only = subscriber;
  }

  get own(): Recipients {
    return this;
  }

  get foreign(): Recipients {
    return this;
  }

  get plain(): readonly Subscriber[] {
    return [this.only];
  }

  get groups(): readonly RecipientGroup[] {
    return noGroups;
  }

  get tiered(): boolean {
    return false;
  }

  get receipt(): Receipt {
    return oneReceipt;
  }
}

function buildRecipients(subscribers: readonly Subscriber[]): Recipients {
  if (subscribers.length === 0) return noRecipients;
  const sorted = subscribers.toSorted(
    (left, right) => left.options.priority - right.options.priority || left.order - right.order,
  );
  const ungrouped = sorted.filter(({ options }) => options.group === undefined);
  const firstPriority = sorted[0]?.options.priority;
  const groups = collectGroups(sorted);
  const hasOneMemberPerGroup = groups.length > 0 && ungrouped.length + groups.length === sorted.length;
  return {
    plain: ungrouped,
    only: ungrouped.length === 1 ? ungrouped[0] : undefined,
    groups,
    soleMembers: hasOneMemberPerGroup ? sorted.filter(({ options }) => options.group !== undefined) : undefined,
    tiered: sorted.some(({ options }) => options.priority !== firstPriority),
    receipt: Object.freeze({ local: ungrouped.length, nodes: 0, groups: 0, dropped: 0 }),
  };
}

function collectGroups(subscribers: readonly Subscriber[]): readonly RecipientGroup[] {
  const groups = new Map<string, ResolvedGroup & { members: Subscriber[] }>();
  for (const subscriber of subscribers) {
    const group = subscriber.options.group;
    if (group === undefined) continue;
    const existing = groups.get(group.name);
    if (existing === undefined) groups.set(group.name, { ...group, members: [subscriber] });
    else existing.members.push(subscriber);
  }
  return [...groups.values()];
}

const noGroups: readonly RecipientGroup[] = [];

const oneReceipt: Receipt = Object.freeze({ local: 1, nodes: 0, groups: 0, dropped: 0 });

const noRecipients: Recipients = {
  plain: [],
  only: undefined,
  groups: [],
  tiered: false,
  receipt: emptyReceipt,
};

const emptyPlan: DeliveryPlan = { own: noRecipients, foreign: noRecipients };
