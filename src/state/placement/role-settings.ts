import type { ReplicationFactor } from '../../host/replication-factor.ts';
import type { PlacementRole } from './api.ts';
import type { RoleSettings } from './machine/role-context.ts';

/**
 * Computes the replication settings in effect for a placement *role*, which is one kind of keys. They follow from the
 * role's definition, the node's option `copies` (`nodeReplicas`), and whether it is now *strict*, that is, records its
 * owners in the registry.
 *
 * `lease`: an owner serves calls only while it holds a lease from another node; strict roles use leases from their
 * replicas instead. `confirmAlone`: an owner may confirm changes without a second node. `needsTwoHosts`: a change must
 * be stored on two hosts.
 */
export function chooseSettings(
  definition: PlacementRole,
  nodeReplicas: ReplicationFactor | undefined,
  strict: boolean,
): Pick<RoleSettings, 'copies' | 'lease' | 'confirmAlone' | 'needsTwoHosts'> {
  const { copies: requested = nodeReplicas ?? 2, lease = true, stored = true } = definition;
  const needsTwoHosts = nodeReplicas !== undefined && stored && requested > 1;
  const { confirmAlone = !needsTwoHosts } = definition;
  return {
    // A role stays strict until all its nodes agree, even if the definition here has one copy.
    copies: strict && requested === 1 ? 2 : requested,
    lease: lease && !strict,
    confirmAlone: confirmAlone && !strict,
    needsTwoHosts,
  };
}
