import { findTenant } from '../../base/tenant-names.ts';
import type { FeatureHost } from '../../host/feature.ts';
import type { TenantPart } from '../../host/tenant-part.ts';
import { registry } from '../../state/registry/feature.ts';
import { readHeads } from './rollout-store.ts';
import { rolloutsRef } from './rollouts-ref.ts';

/**
 * The rollouts' implementation of the extension point `tenantParts`.
 * Through that point, each feature reports the data that it stores for tenants, with a function that deletes it when a
 * tenant is removed.
 *
 * Here, that data is the progress of rollouts in the registry. Only the elected leader of the rollouts writes it, and
 * the leader deletes the progress of any rollout whose document is gone. So the delete function only has to make the
 * leader compare its rollouts with the documents.
 */
export function createExtension(host: FeatureHost): TenantPart {
  // `host.use` starts the feature if necessary. Normally a rollout document starts it, so if the last document is gone
  // and the nodes have restarted, there would be no leader to clean up.
  const syncLeader = async (): Promise<void> => (await host.use(rolloutsRef)).term?.leader.syncSoon();
  return async (search) => {
    for (const { settings } of await readHeads(host.api(registry))) {
      search.reportShared('rollouts', findTenant(settings.name), syncLeader);
    }
  };
}
