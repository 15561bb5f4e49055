import { isFreeStrategy } from './machine/group.ts';
import { isFull, type LocalDelivery } from './local-delivery.ts';
import type { Outlet, RouteGroup } from './outlet.ts';
import type { RecipientGroup } from './delivery-plan.ts';
import type { Subscriber } from './subscriber.ts';

/**
 * Backpressure for `publishFrom`, which publishes the values of a *source* such as an async iterable. The source may
 * continue when every subscription with `overflow: 'block'` that could get the next event has capacity, on this node
 * and on others. It can also wait until the topic has any subscriber. The `Outlet` supplies the state of other nodes,
 * and is absent in a bus without a cluster.
 */
export class SourceCapacity {
  readonly #delivery: LocalDelivery;
  readonly #outlet: Outlet | undefined;
  #subscriberWaiters: (() => void)[] = [];

  constructor(delivery: LocalDelivery, outlet: Outlet | undefined) {
    this.#delivery = delivery;
    this.#outlet = outlet;
  }

  /** Checks whether the next event on the topic may be published now. */
  has(topic: string): boolean {
    const found = this.#delivery.find(topic);
    // The local recipients of an event from this node: `plain` lists the subscriptions outside groups.
    const { plain, groups } = found.match.own;
    if (plain.some(isFull)) return false;
    const route = this.#outlet?.find(found.topic);
    if (route === undefined) return groups.every((group) => groupHasCapacity(group, undefined));
    if (this.#outlet?.hasCapacity(route) === false) return false;
    const remoteGroups = new Map(route.groups.map((group) => [group.name, group]));
    for (const group of groups) {
      if (!groupHasCapacity(group, remoteGroups.get(group.name))) return false;
      remoteGroups.delete(group.name);
    }
    for (const group of remoteGroups.values()) if (!groupHasCapacity(undefined, group)) return false;
    return true;
  }

  /** Calls `run` once when there may be capacity. The caller MUST check again. */
  when(topic: string, run: () => void): void {
    if (this.has(topic)) {
      run();
      return;
    }
    const once = callOnce(run);
    const { plain, groups } = this.#delivery.find(topic).match.own;
    const blockers: readonly Subscriber[] = [...plain, ...groups.flatMap(({ members }) => members)].filter(isFull);
    for (const blocker of blockers) blocker.whenCapacity(once);
    this.#outlet?.whenCapacity(once);
  }

  /** True when somebody on this or another node is subscribed to a topic. */
  hasSubscribers(topic: string): boolean {
    const { topic: normalTopic, match } = this.#delivery.find(topic);
    if (match.own.groups.length > 0 || match.own.plain.some(({ options }) => options.role !== 'tap')) return true;
    return this.#outlet?.find(normalTopic).empty === false;
  }

  /** Calls `run` once when a subscription was added or changed. The caller MUST check again. */
  whenSubscribed(run: () => void): void {
    const once = callOnce(run);
    this.#subscriberWaiters.push(once);
    // The outlet also calls these listeners when the subscriptions of a peer change.
    this.#outlet?.whenCapacity(once);
  }

  /** Wakes the callers of `whenSubscribed` after a local subscription was added or changed. */
  subscriptionsChanged(): void {
    if (this.#subscriberWaiters.length === 0) return;
    const waiters = this.#subscriberWaiters;
    this.#subscriberWaiters = [];
    for (const run of waiters) run();
  }
}

function callOnce(run: () => void): () => void {
  let isCalled = false;
  return () => {
    if (isCalled) return;
    isCalled = true;
    run();
  };
}

/**
 * Checks a group, given its members on this node (`here`) and on others (`there`). If the strategy may choose any
 * member, one member with capacity is enough. Otherwise every member needs capacity. A group without a reachable member
 * has none.
 */
function groupHasCapacity(here: RecipientGroup | undefined, there: RouteGroup | undefined): boolean {
  const strategy = here?.strategy ?? there?.strategy ?? 'random';
  const members = here?.members ?? noMembers;
  const nodes = there?.nodes.filter(({ usable }) => usable) ?? noNodes;
  if (members.length + nodes.length === 0) return false;
  if (!isFreeStrategy(strategy)) return !members.some(isFull) && nodes.every(({ hasCapacity }) => hasCapacity);
  return members.some((member) => !isFull(member)) || nodes.some(({ hasCapacity }) => hasCapacity);
}

const noMembers: readonly Subscriber[] = [];

const noNodes: RouteGroup['nodes'] = [];
