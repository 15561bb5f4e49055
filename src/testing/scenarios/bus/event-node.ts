import { sleep } from '../../../base/time/waiting.js';
import type { ClusterNode } from '../../../node/cluster-node.js';
import type { BusSubscription } from '../../../cluster/bus/api.js';
import type { BusChecker } from './bus-checker.js';
import type { CheckedMember, GroupChecker } from './group-checker.js';
import type { Interest } from './interest-checker.js';
import { RandomSubscriptions, type SubscriptionRules } from './random-subscriptions.js';
import { everyTopic, linkedTo } from './event-views.js';

/** One life of a node in an event run, with its subscriptions. */
export class EventNode {
  readonly node: ClusterNode;
  readonly life: string;
  published = 0;
  /** Its machine is blocked until then. */
  stalledUntilMs = 0;
  /** Requests and confirmations that have not settled. */
  open = 0;
  readonly subscriptions: RandomSubscriptions;
  members: { readonly subscription: BusSubscription; readonly group: GroupChecker; readonly member: CheckedMember }[] =
    [];

  constructor(node: ClusterNode, rules: SubscriptionRules) {
    this.node = node;
    this.life = `${node.name}@${node.epoch}`;
    const { bus } = node;
    this.subscriptions = new RandomSubscriptions(rules, {
      life: this.life,
      bus,
      linked: () => linkedTo(bus),
      pause: (ms) => this.pause(ms),
    });
  }

  /** Waits on the clock of this process. It never continues if the process was killed. */
  pause(ms: number): Promise<void> {
    const { clock } = this.node.parts;
    return sleep(clock, ms);
  }
}

/** What nodes reported about events that will not arrive, or may not. */
export class LossLog {
  unknown = 0;
  unsent = 0;
  refused = 0;
  readonly #checker: BusChecker;
  readonly #told = new Map<string, number>();

  constructor(checker: BusChecker) {
    this.#checker = checker;
  }

  /** Events of one life for another one that were reported as lost or unknown. */
  toldOf(from: string, to: string): number {
    return this.#told.get(`${from}>${to}`) ?? 0;
  }

  /** Listens to one node, as its program would. */
  watch({ node, life }: EventNode): void {
    node.bus.onUndelivered(({ kind, node: peer, epoch, count }) => {
      if (kind === 'unknown') this.unknown += count;
      else if (kind === 'unsent') this.unsent += count;
      else this.refused += count;
      const to = `${peer}@${epoch}`;
      this.#told.set(`${life}>${to}`, this.toldOf(life, to) + count);
      this.#checker.senderLost(life, peer, count);
    });
  }
}

/** Nothing waits anywhere and nothing is on its way. */
export function isQuiet(hosts: readonly EventNode[]): boolean {
  // It is asked at each simulated moment, so the costly explanations come last.
  if (!hosts.every(({ subscriptions, open }) => open === 0 && subscriptions.isIdle)) return false;
  return ['/group/random', ...everyTopic].every((topic) =>
    hosts.every(({ node }) => node.bus.explain(topic).nodes.every(({ inFlight }) => inFlight === 0)),
  );
}

/** What each node knows about each of these topics. */
export function listInterests(hosts: readonly EventNode[], topics: readonly string[]): readonly Interest[] {
  return topics.flatMap((topic) =>
    hosts.map(({ node, subscriptions }) => ({
      node: node.name,
      topic,
      wants: subscriptions.wants(topic),
      sendsTo: node.bus.explain(topic).nodes.flatMap((one) => (one.linked ? one.node : [])),
    })),
  );
}
