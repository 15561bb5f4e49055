import { findTenant } from '../../base/tenant-names.js';
import type { FeatureHost } from '../../host/feature.js';
import type { TenantPart } from '../../host/tenant-part.js';
import { registry } from '../../state/registry/feature.js';
import { readHeads } from './rollout-store.js';
import { rolloutsRef } from './rollouts-ref.js';

/** The progress of the rollouts of tenants. Only the leader writes it, and it removes that of a rollout without a document. */
export function extend(host: FeatureHost): TenantPart {
  // After a restart, no node leads unless a document is left.
  const lead = async (): Promise<void> => (await host.use(rolloutsRef)).term?.leader.syncSoon();
  return async (search) => {
    for (const { settings } of await readHeads(host.api(registry))) {
      search.shared('rollouts', findTenant(settings.name), lead);
    }
  };
}
