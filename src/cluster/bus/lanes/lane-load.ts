import type { Clock } from '../../../base/clock.js';
import { BoundedQueue } from '../../../base/collections/bounded-queue.js';
import { findBusTenant } from '../../../base/tenant-names.js';
import type { Link } from '../../link/api.js';
import { tenantTurnsOf } from '../tenant-turns.js';

/** Says in hello that a node acknowledges a tenant's event for several groups at once. Others take up to 100 ms, so they need a longer backlog. */
export const groupAcksCapability = 'group-acks-1';

/** A tenant's delivery on a lane counts as this many, because the events of other tenants wait behind it. */
export const laneDeliveryWeight = 4;

interface LoadedEvent {
  readonly number: number;
  readonly end: () => void;
}

/** Counts the unacknowledged events of a lane for their tenants. It holds no event back, because a full window would then drop a burst sooner. */
export class LaneLoad {
  readonly #clock: Clock;
  /** The window of the lane limits it. */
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

  /** The events up to this number are acknowledged, or were on a connection that has ended. */
  settle(number: number): void {
    for (let first = this.#events.peek(); first && first.number <= number; first = this.#events.peek()) {
      this.#events.shift();
      first.end();
    }
  }
}
