import type { Clock } from '../../../core/clock.js';
import { BoundedQueue } from '../../../core/collections/bounded-queue.js';
import { findBusTenant } from '../../../core/tenant-names.js';
import { tenantTurnsOf } from '../tenant-turns.js';
import type { OutEvent } from './out-event.js';

/** Most deliveries to groups that a lane has on its link. Calls, the registry and the copies of streams wait behind them. */
export const linkDeliveriesMax = 8192;

/** Events for fewer groups do not count, because a lane that holds events back drops a long burst sooner. */
const heldGroupsMin = 16;

/** Says in hello that a node acknowledges by the number of deliveries. Others do it so seldom that the limit would starve their lanes. */
export const groupAcksCapability = 'group-acks-1';

interface LoadedEvent {
  readonly number: number;
  readonly deliveries: number;
  readonly end: (() => void) | undefined;
}

/** The unacknowledged events of a lane that go to several groups. Their number and their bytes say little about the work of the peer. */
export class LaneLoad {
  readonly #clock: Clock;
  /** The window of the lane limits both. */
  readonly #admitted = new BoundedQueue<LoadedEvent>(2 ** 30);
  readonly #held = new BoundedQueue<LoadedEvent>(2 ** 30);
  #admittedDeliveries = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The events from this number on MUST wait. */
  get firstHeld(): number {
    return this.#held.peek()?.number ?? Infinity;
  }

  add(number: number, { topic, won }: OutEvent): void {
    const groups = won?.length ?? 0;
    if (groups < 2) return;
    const tenant = findBusTenant(topic);
    if (tenant === undefined && groups < heldGroupsMin) return;
    const end = tenant === undefined ? undefined : tenantTurnsOf(this.#clock).countRemote(tenant, groups);
    this.#held.push({ number, deliveries: groups < heldGroupsMin ? 0 : groups, end });
    this.#admit();
  }

  /** The events up to this number are acknowledged, or were on a connection that has ended. */
  settle(number: number): void {
    for (let first = this.#admitted.peek(); first && first.number <= number; first = this.#admitted.peek()) {
      this.#admitted.shift();
      this.#admittedDeliveries -= first.deliveries;
      first.end?.();
      this.#admit();
    }
  }

  #admit(): void {
    while (this.#admittedDeliveries < linkDeliveriesMax) {
      const next = this.#held.shift();
      if (next === undefined) return;
      this.#admitted.push(next);
      this.#admittedDeliveries += next.deliveries;
    }
  }
}
