import type { BusAudience, BusSubscription } from './api.js';
import type { Bypassed } from './bypass.js';
import type { LocalDelivery } from './local-delivery.js';
import type { Outlet } from './outlet.js';
import { isElecting } from './publisher.js';
import { SubscriptionHandle } from './subscription.js';

export interface AudienceDeps {
  readonly delivery: LocalDelivery;
  readonly outlet: () => Outlet | undefined;
  /**
   * Returns true if publishing has an effect even without a subscriber: a hook, a value check, a span, a counter, or
   * the error of a stopped bus.
   */
  readonly isObserved: () => boolean;
}

/** Checks whether a topic has any receiver, on this node or another, so that a sender can skip publishing. */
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
    const ownPart = own && SubscriptionHandle.partOf(own);
    const areAllExcluded = match.own.plain.every(
      (one) => one === ownPart || (one.options.id !== undefined && subscriptions.includes(one.options.id)),
    );
    if (!areAllExcluded || topic !== rawTopic) return false;
    const outlet = this.#deps.outlet();
    const route = outlet?.find(topic);
    if (isElecting(match.own.groups, route, { exceptGroups: groups })) return false;
    return route === undefined || outlet?.hasReceivers(route, subscriptions) !== true;
  }
}
