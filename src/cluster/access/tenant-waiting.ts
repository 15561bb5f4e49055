/**
 * Counters that limit how much work one tenant can have queued on a node, however many rules, streams and receivers it
 * creates. The queues themselves update and check them. A *sink* is a stream, rule or bridge that must take a device
 * report, and a *receiver* is a resource that sends alarms to a mailbox, a webhook or a chat.
 */
import type { Clock } from '../../base/clock.ts';
import { perClock } from '../../base/time/per-clock.ts';

/**
 * Maximum number of acknowledged events that one tenant may have waiting at each stage of `TenantWaiting`. Beyond it,
 * the sinks that cause the wait refuse further events.
 */
export const tenantWaitingMax = 50_000;

/**
 * The queued work of one tenant on one node, summed over all its queues. An event passes the stages in this order, and
 * leaves one only when the next has accepted it. The stages are counted separately: with a shared limit, the first
 * would fill the space that the next needs to drain it.
 */
export interface TenantWaiting {
  /** Events that wait for delivery, with a deadline, and that no sink has accepted yet. */
  readonly deliveries: { count: number };
  /** Events in stateless rules whose outputs are not stored yet. */
  readonly openEvents: { count: number };
  /** Stored messages for receivers. Together they may use as many bytes as one queue of the operator. */
  readonly messages: { bytes: number };
}

const tenantsOf = perClock(() => new Map<string, TenantWaiting>());

/** Returns a tenant's counters on one node. The clock identifies the node. */
export function tenantWaitingOf(clock: Clock, tenant: string): TenantWaiting {
  const tenants = tenantsOf(clock);
  const waiting = tenants.get(tenant) ?? { deliveries: { count: 0 }, openEvents: { count: 0 }, messages: { bytes: 0 } };
  tenants.set(tenant, waiting);
  return waiting;
}
