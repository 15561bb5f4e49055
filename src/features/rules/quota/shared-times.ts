/**
 * Lets the steps that throttle with `every` keep their time per key within the memory quota of a tenant. The quota
 * travels in the context of the step.
 */
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import type { KeyTimes } from '../../../base/time/rate-limit.ts';
import type { RuleContext } from '../api.ts';
import { TenantQuota } from './tenant-quota.ts';

/** Adds the quota of a tenant to the context of a step. */
export function withQuota(context: RuleContext, quota: TenantQuota): RuleContext & { readonly quota: TenantQuota } {
  return { ...context, quota };
}

/**
 * Creates the table in which a step stores a time per key: in the memory quota of its tenant, or else in a map of its
 * own.
 */
export function createTimes(context: RuleContext, keysMax: number): KeyTimes {
  const quota = 'quota' in context ? context.quota : undefined;
  return quota instanceof TenantQuota ? quota.repeatTables.create() : new BoundedMap(keysMax);
}
