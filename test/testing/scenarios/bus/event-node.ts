import { sleep } from '../../../../src/base/time/waiting.ts';
import type { ClusterNode } from '../../../../src/node/cluster-node.ts';
import type { BusSubscription } from '../../../../src/cluster/bus/api.ts';
import type { BusChecker } from './bus-checker.ts';
import type { CheckedMember, GroupChecker } from './group-checker.ts';
import type { Interest } from './interest-checker.ts';
import { RandomSubscriptions, type SubscriptionSettings } from './random-subscriptions.ts';
import { everyTopic, linkedTo } from './event-views.ts';

/**
 * The state that the `events` simulation scenario keeps for one generation of a node, which is one process from its
 * start until it is killed or stopped.
 */
export class EventNode {
  readonly node: ClusterNode;
  /** The generation, as `NODE@EPOCH`. */
  readonly generation: string;
  /** Number of events published so far, which is also the number of the last one. */
  published = 0;
  /** Simulated time until which the node's machine is stalled. */
  stalledUntilMs = 0;
  /** Number of requests and confirmations that have not settled. */
  pendingCount = 0;
  readonly subscriptions: RandomSubscriptions;
  /** This node's subscriptions that belong to a group, each with the checker of that group. */
  groupMembers: {
    readonly subscription: BusSubscription;
    readonly group: GroupChecker;
    readonly member: CheckedMember;
  }[] = [];

  constructor(node: ClusterNode, rules: SubscriptionSettings) {
    this.node = node;
    this.generation = `${node.name}@${node.epoch}`;
    const { bus } = node;
    this.subscriptions = new RandomSubscriptions(rules, {
      generation: this.generation,
      bus,
      linked: () => linkedTo(bus),
      pause: (ms) => this.pause(ms),
    });
  }

  /** Sleeps on the clock of this process. Never resolves if the process is killed. */
  pause(ms: number): Promise<void> {
    const { clock } = this.node.parts;
    return sleep(clock, ms);
  }
}

/**
 * Counts the events that nodes have reported as not delivered: those whose delivery is `unknown`, those that were never
 * sent, and those that the receiver refused.
 */
export class LossLog {
  unknown = 0;
  unsent = 0;
  refused = 0;
  readonly #checker: BusChecker;
  readonly #reported = new Map<string, number>();

  constructor(checker: BusChecker) {
    this.#checker = checker;
  }

  /** Returns the number of events from one generation to another that were reported as lost or unknown. */
  reportedOf(from: string, to: string): number {
    return this.#reported.get(`${from}>${to}`) ?? 0;
  }

  /** Listens to the loss reports of one node, as an application would. */
  watch({ node, generation: life }: EventNode): void {
    node.bus.onUndelivered(({ kind, node: peer, epoch, count }) => {
      if (kind === 'unknown') this.unknown += count;
      else if (kind === 'unsent') this.unsent += count;
      else this.refused += count;
      const to = `${peer}@${epoch}`;
      this.#reported.set(`${life}>${to}`, this.reportedOf(life, to) + count);
      this.#checker.senderLost(life, peer, count);
    });
  }
}

/** Checks that no event or request is queued or in flight on any node. */
export function isQuiet(hosts: readonly EventNode[]): boolean {
  // This runs at every simulated instant, so the costly `explain` calls come last.
  if (!hosts.every(({ subscriptions, pendingCount: open }) => open === 0 && subscriptions.isIdle)) return false;
  return ['/group/random', ...everyTopic].every((topic) =>
    hosts.every(({ node }) => node.bus.explain(topic).nodes.every(({ inFlight }) => inFlight === 0)),
  );
}

/** Lists, for each node and topic, whether the node subscribes to it and to which nodes it would send it. */
export function listInterests(hosts: readonly EventNode[], topics: readonly string[]): readonly Interest[] {
  return topics.flatMap((topic) =>
    hosts.map(({ node, subscriptions }) => ({
      node: node.name,
      topic,
      wants: subscriptions.isSubscribedTo(topic),
      sendsTo: node.bus.explain(topic).nodes.flatMap((one) => (one.linked ? one.node : [])),
    })),
  );
}
