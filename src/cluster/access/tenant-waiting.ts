import type { Clock } from '../../base/clock.js';
import { perClock } from '../../base/time/per-clock.js';

/** The acknowledged events that one tenant may keep waiting at each stage of `TenantWaiting`. Beyond it, the sinks that cause the wait refuse more. */
export const tenantWaitingMax = 50_000;

/**
 * What one tenant keeps waiting on one node, in all its queues. An event passes the stages in this order, and leaves one only when the next has taken
 * it. So each stage is counted apart: in a common pool, the first would fill the space that the next needs to drain it.
 */
export interface TenantWaiting {
  /** Events with a deadline that no sink has taken yet. */
  readonly deliveries: { count: number };
  /** Events in rules without state whose outputs are not stored yet. */
  readonly openEvents: { count: number };
  /** Stored messages for receivers. Together they get the bytes of one queue of the operator. */
  readonly messages: { bytes: number };
}

const tenantsOf = perClock(() => new Map<string, TenantWaiting>());

/** The counts of a tenant on the node with this clock. */
export function tenantWaitingOf(clock: Clock, tenant: string): TenantWaiting {
  const tenants = tenantsOf(clock);
  const waiting = tenants.get(tenant) ?? { deliveries: { count: 0 }, openEvents: { count: 0 }, messages: { bytes: 0 } };
  tenants.set(tenant, waiting);
  return waiting;
}
