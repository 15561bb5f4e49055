import { BoundedMap } from '../../../core/collections/bounded-map.js';
import type { KeyTimes } from '../../../core/time/rate-limit.js';
import type { RuleContext } from '../api.js';
import { TenantShare } from './tenant-share.js';

/** The context of a step of a tenant's rule. */
export function withShare(context: RuleContext, share: TenantShare): RuleContext & { readonly share: TenantShare } {
  return { ...context, share };
}

/** Where a step remembers a time for each key: in the memory of its tenant, or else in a map of its own. */
export function createTimes(context: RuleContext, keysMax: number): KeyTimes {
  const share = 'share' in context ? context.share : undefined;
  return share instanceof TenantShare ? share.repeatTables.create() : new BoundedMap(keysMax);
}
