/**
 * The result of `bus.explain(topic)`, which helps to find out why an event does or does not arrive.
 *
 * The *interest* of a node is the table in which it announces its subscriptions to the others, and `plain` counts the
 * responders outside groups. A *lossless* subscription has `overflow: 'block'`, and gets events on its own channel, or
 * *lane*.
 */
import { findTopicPartition } from '../../base/partition.ts';
import type { GroupStrategy } from './api.ts';
import type { DeliveryPlan } from './delivery-plan.ts';
import type { LocalDelivery } from './local-delivery.ts';
import { isFreeStrategy } from './machine/group.ts';
import type { Subscriber } from './subscriber.ts';

/** Who would get an event on a topic if this node published it now, and why. Plain data. */
export interface Explanation {
  readonly topic: string;
  readonly node: string;
  readonly subscriptions: readonly ExplainedSubscription[];
  readonly nodes: readonly ExplainedNode[];
  readonly groups: readonly ExplainedGroup[];
  /** The nodes that respond to requests on the topic. */
  readonly responders: readonly { readonly node: string; readonly plain: number; readonly groups: readonly string[] }[];
}

/** A subscription of this node. */
export interface ExplainedSubscription {
  readonly id: string;
  /** The subscription's patterns that match the topic. */
  readonly patterns: readonly string[];
  readonly group: string | undefined;
  readonly priority: number;
  /** Whether the subscription gets events that this node publishes. */
  readonly local: boolean;
  /** Whether the subscription gets events that other nodes publish. */
  readonly broker: boolean;
}

/** Another node that subscribed to the topic. */
export interface ExplainedNode {
  readonly node: string;
  /** Identifies one start of the node. It is higher after each restart. */
  readonly epoch: number;
  /**
   * The matching rows of its interest: patterns, the word `hashes` for topics that it announced as hashes, or the lane
   * of a lossless subscription.
   */
  readonly because: readonly string[];
  /** False while its link is down: events wait for it. */
  readonly linked: boolean;
  /** True while the membership suspects it: groups do not choose it. */
  readonly suspect: boolean;
  /** Number of events for the node that are not acknowledged. */
  readonly inFlight: number;
}

/** A group; one member gets the event. */
export interface ExplainedGroup {
  readonly name: string;
  readonly strategy: GroupStrategy;
  /** For each node: its number of members, and whether it can be chosen now. */
  readonly members: readonly { readonly node: string; readonly members: number; readonly usable: boolean }[];
  /** The node that would be chosen now with the topic as key; `undefined` where the choice is random. */
  readonly winner: string | undefined;
  /** The subscription that this node would choose among several of its own. Absent where the choice is random. */
  readonly member?: string;
}

/**
 * Describes the subscriptions in a delivery plan: those for events of this node (`own`) and of others (`foreign`). It
 * omits those of other partitions, as the routes of publishers do, or they would look unknown to the publisher.
 */
export function explainSubscriptions(plan: DeliveryPlan, topic: string): readonly ExplainedSubscription[] {
  const subscribers = new Set<Subscriber>();
  for (const recipients of [plan.own, plan.foreign]) {
    for (const subscriber of recipients.plain) {
      const { partition } = subscriber.options;
      if (partition === undefined || findTopicPartition(topic, partition) === partition.index) {
        subscribers.add(subscriber);
      }
    }
    for (const { members } of recipients.groups) for (const member of members) subscribers.add(member);
  }
  return Array.from(subscribers, (subscriber) => ({
    id: subscriber.id,
    patterns: subscriber.filter.matching(topic),
    group: subscriber.options.group?.name,
    priority: subscriber.options.priority,
    local: subscriber.options.local,
    broker: subscriber.options.broker,
  }));
}

/** Adds `member` to each group of which this node has several members, unless the choice is random. */
export function nameMembers(
  groups: readonly ExplainedGroup[],
  delivery: LocalDelivery,
  topic: string,
): readonly ExplainedGroup[] {
  const localGroups = delivery.find(topic).match.own.groups;
  return groups.map((group) => {
    const localGroup = localGroups.find(({ name }) => name === group.name);
    if (localGroup === undefined || localGroup.members.length < 2 || isFreeStrategy(localGroup.strategy)) return group;
    const member = delivery.chooseMember(localGroup, topic);
    return member === undefined ? group : { ...group, member: member.id };
  });
}
