import type { BusAudience, BusSubscription } from './api.js';
import type { Bypassed } from './bypass.js';
import type { LocalDelivery } from './local-delivery.js';
import type { Outlet } from './outlet.js';
import { isElecting } from './publisher.js';
import { SubscriptionHandle } from './subscription.js';

/** Dependencies of `Audience`. */
export interface AudienceDeps {
  readonly delivery: LocalDelivery;
  readonly outlet: () => Outlet | undefined;
  /** True if publishing does something also without a subscriber: a hook, a check, a span, a count, or the error of a stopped bus. */
  readonly isObserved: () => boolean;
}

/** See `BusAudience`. */
export class Audience implements BusAudience {
  /** The bus MUST raise it whenever a subscription of any node, or `isObserved`, changes. */
  revision = 0;
  readonly #deps: AudienceDeps;

  constructor(deps: AudienceDeps) {
    this.#deps = deps;
  }

  isEmpty(spelling: string, { groups, subscriptions }: Bypassed, own?: BusSubscription): boolean {
    if (this.#deps.isObserved()) return false;
    const { topic, match } = this.#deps.delivery.find(spelling);
    const ownPart = own && SubscriptionHandle.partOf(own);
    const isLeftOut = match.own.plain.every(
      (one) => one === ownPart || (one.options.id !== undefined && subscriptions.includes(one.options.id)),
    );
    if (!isLeftOut || topic !== spelling) return false;
    const outlet = this.#deps.outlet();
    const route = outlet?.find(topic);
    if (isElecting(match.own.groups, route, { exceptGroups: groups })) return false;
    return route === undefined || outlet?.hasReceivers(route, subscriptions) !== true;
  }
}
