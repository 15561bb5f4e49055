import { BoundedMap } from '../../../base/collections/bounded-map.js';
import type { KeyTimes } from '../../../base/time/rate-limit.js';
import type { RuleContext } from '../api.js';
import { TenantQuota } from './tenant-quota.js';

/** The context of a step of a tenant's rule. */
export function withQuota(context: RuleContext, quota: TenantQuota): RuleContext & { readonly quota: TenantQuota } {
  return { ...context, quota };
}

/** Where a step remembers a time for each key: in the memory of its tenant, or else in a map of its own. */
export function createTimes(context: RuleContext, keysMax: number): KeyTimes {
  const quota = 'quota' in context ? context.quota : undefined;
  return quota instanceof TenantQuota ? quota.repeatTables.create() : new BoundedMap(keysMax);
}
