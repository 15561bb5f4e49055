import { findTenant } from '../../base/tenant-names.js';
import type { FeatureHost } from '../../host/feature.js';
import type { TenantPart } from '../../host/tenant-part.js';
import { registry } from '../../state/registry/feature.js';
import { readHeads } from './rollout-store.js';
import { rolloutsRef } from './rollouts-ref.js';

/**
 * Reports the rollout progress that the registry stores for each tenant, so that it is deleted when the tenant is
 * removed. Only the leader of the rollouts writes the progress, and it deletes that of a rollout without a document. So
 * the cleanup only has to make the leader compare its rollouts with the documents.
 */
export function extend(host: FeatureHost): TenantPart {
  // Start the feature here: after a restart, there is no leader unless a document still exists.
  const syncLeader = async (): Promise<void> => (await host.use(rolloutsRef)).term?.leader.syncSoon();
  return async (search) => {
    for (const { settings } of await readHeads(host.api(registry))) {
      search.shared('rollouts', findTenant(settings.name), syncLeader);
    }
  };
}
