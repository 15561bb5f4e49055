import type { FeatureHost } from '../../../host/feature.ts';
import { hasStoredRole } from '../../../state/placement/api/stored-roles.ts';
import { shared } from '../feature.ts';
import { roleName } from '../shared-wire.ts';

/** True if this node uses shared data, or has some in its data directory. It does not start the feature. */
export function hasSharedData(host: FeatureHost): boolean {
  return host.find(shared) !== undefined || (host.storage !== undefined && hasStoredRole(host.storage.state, roleName));
}
