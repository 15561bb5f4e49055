import { defaultRuleBytes } from '../../../cluster/access/tenant.ts';
import { LimitedLog } from '../../../base/limited-log.ts';
import { onGrid } from '../../../base/time/grid.ts';
import { Budget } from '../../../expression/budget.ts';
import { healthOf } from '../../../host/node-health.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { perNode } from '../../../host/host-of.ts';
import { CounterMetrics, type CounterReading } from '../../../io/metrics/counter-metrics.ts';
import { TenantQuota } from '../quota/tenant-quota.ts';
import { tenantRequestsOf } from '../quota/tenant-requests.ts';
import { findStuckTargets } from '../step-retries.ts';
import { ruleMetrics } from './rule-metrics.ts';

interface Watch {
  readonly stop: () => void;
  ruleCount: number;
}

const pollIntervalMs = 500;
const memoryFullMessage = 'the rules of a tenant have no memory left: raise its ruleMax';
const idsEvictedMessage =
  'the rules of a tenant forget the ids of reports early, so a repeated report can count twice: raise its ruleMax';

const watchesOf = perNode('memory of the rules of tenants', () => new Map<string, Watch>());

/**
 * Connects the quota of a tenant's rules on this node with the tenant's settings and with monitoring. It applies the
 * memory limit (`ruleMax`) and the suspension of the tenant, exports the memory use as metrics, and warns of overflows
 * and of steps that are stuck.
 *
 * Each running rule of the tenant calls this once, and calls the returned function when it stops. The monitoring ends
 * with the last rule.
 */
export function limitTenantMemory(node: HostNode, tenant: string): () => void {
  const watches = watchesOf(node);
  const watch = watches.get(tenant) ?? { stop: startWatch(node, tenant), ruleCount: 0 };
  watches.set(tenant, watch);
  watch.ruleCount += 1;
  return () => {
    watch.ruleCount -= 1;
    if (watch.ruleCount > 0) return;
    watches.delete(tenant);
    watch.stop();
  };
}

function startWatch({ parts }: HostNode, tenant: string): () => void {
  // The quota has one account for each `part` of the memory. Its `overCount` is the number of items that were refused
  // or evicted because the account was full.
  const quota = TenantQuota.of(Budget.of(parts.clock, tenant));
  quota.findBytesMax = () => parts.access.findTenant(tenant)?.ruleBytesMax ?? defaultRuleBytes;
  // A tenant has a `phase` only while it is blocked, and its rules are suspended for that time.
  const stopWatchingTenants = parts.access.whenTenants(() =>
    quota.suspension.set(parts.access.findTenant(tenant)?.phase !== undefined),
  );
  // The quota outlives this watch. Its overflows from an earlier watch were already added to the metrics, and would be
  // added again, so reset the counts.
  for (const account of quota.accounts) account.overCount = 0;
  const log = new LimitedLog(parts.logger, parts.clock, 1);
  const loggedCounts = new Map<string, number>();
  const logNewOverflows = (): void => {
    for (const { part, overCount: overflowCount } of quota.accounts) {
      if (overflowCount === (loggedCounts.get(part) ?? 0)) continue;
      loggedCounts.set(part, overflowCount);
      log.warn(part === 'ids' ? idsEvictedMessage : memoryFullMessage, { tenant, part });
    }
  };
  const cancelPoll = onGrid(parts.clock, pollIntervalMs, logNewOverflows);
  const metrics = new CounterMetrics(parts, () => toReadings(quota, tenant));
  const removeCheck = healthOf({ parts }).addCheck(() => [
    ...findStuckTargets(parts.clock, tenant),
    ...tenantRequestsOf(parts.clock).findWarnings(tenant),
  ]);
  return () => {
    removeCheck();
    stopWatchingTenants();
    cancelPoll();
    logNewOverflows();
    metrics.stop();
  };
}

function toReadings({ accounts }: TenantQuota, tenant: string): CounterReading[] {
  const overflows = Object.fromEntries(accounts.map(({ part, overCount }) => [part, overCount]));
  return [
    ...accounts.map(({ part, bytes }) => ruleMetrics.tenantBytes.reading(bytes, { tenant, part })),
    ruleMetrics.tenantOverflows.reading(overflows, { tenant }),
  ];
}
