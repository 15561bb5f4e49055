import type { Clock } from '../../../base/clock.js';
import { BoundedQueue } from '../../../base/collections/bounded-queue.js';
import { findBusTenant } from '../../../base/tenant-names.js';
import type { Link } from '../../link/api.js';
import { tenantTurnsOf } from '../tenant-turns.js';

/**
 * Capability of a node that immediately acknowledges a tenant's event for several groups. Nodes without it take up to
 * 100 ms, so more events must be allowed in flight to them.
 */
export const groupAcksCapability = 'group-acks-1';

/**
 * Weight of a tenant's delivery on a lane, relative to an ordinary one. It is higher because the events of other
 * tenants wait behind it.
 */
export const laneDeliveryWeight = 4;

interface LoadedEvent {
  readonly number: number;
  readonly end: () => void;
}

/**
 * Charges the unacknowledged multi-group events of a lane to their tenants, for fair scheduling. It never delays an
 * event, because the window would then fill sooner and drop part of a burst.
 */
export class LaneLoad {
  readonly #clock: Clock;
  /** Charged events in sequence order. The lane's window is what bounds this queue in practice. */
  readonly #events = new BoundedQueue<LoadedEvent>(2 ** 30);

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add(number: number, topic: string, groups: number, link: Link | undefined): void {
    const tenant = groups < 2 ? undefined : findBusTenant(topic);
    if (tenant === undefined) return;
    const weight = link?.peer.capabilities.has(groupAcksCapability) === true ? laneDeliveryWeight : 1;
    this.#events.push({ number, end: tenantTurnsOf(this.#clock).countRemote(tenant, groups * weight) });
  }

  /**
   * Releases the charge of all events up to `number`, which are acknowledged or were sent on a connection that has
   * ended.
   */
  settle(number: number): void {
    for (let first = this.#events.peek(); first && first.number <= number; first = this.#events.peek()) {
      this.#events.shift();
      first.end();
    }
  }
}
