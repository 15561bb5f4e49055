import type { ReplicationFactor } from '../../host/replication-factor.js';
import type { PlacementRole } from './api.js';
import type { RoleSettings } from './machine/role-context.js';
import type { RoleView } from './role-view.js';

/**
 * Computes the replication settings in effect for a role of placement, which is one kind of keys. They follow from its
 * definition, the node's option `copies` (`nodeReplicas`), whether the role is strict now, and the releases of its
 * nodes.
 *
 * `lease`: an owner responds only while another node vouches for it; strict roles use other leases instead.
 * `confirmAlone`: an owner without another node may confirm changes. `needsTwoHosts`: a change must be on two hosts.
 */
export function chooseSettings(
  definition: PlacementRole,
  nodeReplicas: ReplicationFactor | undefined,
  { nodes, strict = false }: Pick<RoleView, 'nodes' | 'strict'>,
): Pick<RoleSettings, 'copies' | 'lease' | 'confirmAlone' | 'needsTwoHosts'> {
  const { copies: requested = nodeReplicas ?? 2, lease = true, stored = true } = definition;
  const needsTwoHosts = nodeReplicas !== undefined && stored && requested > 1;
  const { confirmAlone = !needsTwoHosts } = definition;
  // Use three replicas only if no node runs an earlier release (its row has no `stance`), whose owners would dismiss
  // the third replica at each handover. A strict role needs at least two.
  const isTwo = requested === 3 ? [...nodes.values()].some(({ stance }) => stance === undefined) : strict;
  return {
    copies: isTwo ? 2 : requested,
    lease: lease && !strict,
    confirmAlone: confirmAlone && !strict,
    needsTwoHosts,
  };
}
