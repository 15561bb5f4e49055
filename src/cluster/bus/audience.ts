import type { BusAudience, BusSubscription } from './api.ts';
import type { Bypassed } from './bypass.ts';
import type { LocalDelivery } from './local-delivery.ts';
import type { Outlet } from './outlet.ts';
import { hasGroupsToChoose } from './group-election.ts';
import { SubscriptionHandle } from './subscription.ts';

export interface AudienceDeps {
  readonly delivery: LocalDelivery;
  /** Returns the connection of the bus to other nodes, or `undefined` in a bus without a cluster. */
  readonly outlet: () => Outlet | undefined;
  /**
   * Returns true if publishing has an effect even without a subscriber: a hook, a value check, a span, a counter, or
   * the error of a stopped bus.
   */
  readonly isObserved: () => boolean;
}

/**
 * Checks whether any subscription, on this node or another, would get an event on a topic. The MQTT broker and the
 * publisher of device reports deliver many messages by their own means, and skip the bus when nobody else is
 * subscribed. They may cache the result until `revision` changes.
 */
export class Audience implements BusAudience {
  /** The bus MUST increment this whenever a subscription on any node, or the result of `isObserved`, changes. */
  revision = 0;
  readonly #deps: AudienceDeps;

  constructor(deps: AudienceDeps) {
    this.#deps = deps;
  }

  isEmpty(rawTopic: string, { groups, subscriptions }: Bypassed, own?: BusSubscription): boolean {
    if (this.#deps.isObserved()) return false;
    const { topic, match } = this.#deps.delivery.find(rawTopic);
    const ownSubscriber = own && SubscriptionHandle.partOf(own);
    // `match.own` has this node's matching subscriptions: `plain` those outside groups, and `groups` the others.
    const areAllExcluded = match.own.plain.every(
      (one) => one === ownSubscriber || (one.options.id !== undefined && subscriptions.includes(one.options.id)),
    );
    if (!areAllExcluded || topic !== rawTopic) return false;
    const outlet = this.#deps.outlet();
    const route = outlet?.find(topic);
    // `hasGroupsToChoose` is true if some group that is not excluded, on any node, would choose a member for the event.
    if (hasGroupsToChoose(match.own.groups, route, { exceptGroups: groups })) return false;
    return route === undefined || outlet?.hasReceivers(route, subscriptions) !== true;
  }
}
