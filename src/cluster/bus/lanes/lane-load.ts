import type { Clock } from '../../../base/clock.ts';
import { BoundedQueue } from '../../../base/collections/bounded-queue.ts';
import { findBusTenant } from '../../../base/tenant-names.ts';
import { tenantTurnsOf } from '../tenant-turns.ts';

/**
 * A *delivery* is one event for one recipient, and is the unit in which a tenant's work is limited. One that travels to
 * a peer counts this many times, because the events of other tenants wait behind it.
 */
export const laneDeliveryWeight = 4;

interface ChargedEvent {
  readonly number: number;
  readonly releaseCharge: () => void;
}

/**
 * Keeps one tenant, a customer who shares the cluster, from flooding a *lane*, the channel that carries the events of
 * all tenants to a peer.
 *
 * A *group* is a set of subscriptions of which only one gets each event, and each of a tenant's rules subscribes as a
 * group. With hundreds of rules, a single event therefore causes much work on the peer. Until the peer acknowledges
 * such an event, it is charged to its tenant in `TenantTurns`, which pauses the tenant's publishers when too much is
 * outstanding.
 *
 * This class never delays an event itself, because the lane's send buffer would then fill sooner and drop part of a
 * burst.
 */
export class LaneLoad {
  readonly #clock: Clock;
  /** Charged events in sequence order. In practice, the lane's limit on unacknowledged events bounds this queue. */
  readonly #events = new BoundedQueue<ChargedEvent>(2 ** 30);

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Charges the event with sequence number `number`, for which the peer was chosen in `groupCount` groups. Ignores it
   * unless it belongs to a tenant and has at least two groups.
   */
  add(number: number, topic: string, groupCount: number): void {
    const tenant = groupCount < 2 ? undefined : findBusTenant(topic);
    if (tenant === undefined) return;
    this.#events.push({
      number,
      releaseCharge: tenantTurnsOf(this.#clock).countUnacknowledged(tenant, groupCount * laneDeliveryWeight),
    });
  }

  /**
   * Releases the charge of all events up to `number`, which are acknowledged or were sent on a connection that has
   * ended.
   */
  settle(number: number): void {
    for (let first = this.#events.peek(); first && first.number <= number; first = this.#events.peek()) {
      this.#events.shift();
      first.releaseCharge();
    }
  }
}
