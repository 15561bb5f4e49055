import type { ReplicationFactor } from '../../host/replication-factor.ts';
import type { PlacementRole } from './api.ts';
import type { RoleSettings } from './machine/role-context.ts';

/** Where the replicas of a role can be stored. */
export interface RoleDisks {
  /** The number of replicas of the data nodes; `undefined` for one. */
  readonly replicas: ReplicationFactor | undefined;
  /** `own`: this node stores the role. `others`: only data nodes count as replicas. `none`: every node counts. */
  readonly disks: 'own' | 'others' | 'none';
}

type ReplicaSettings = Pick<RoleSettings, 'copies' | 'lease' | 'confirmAlone' | 'disksMin' | 'needsDataNode'> & {
  readonly needsTwoHosts: boolean;
};

/**
 * Computes the replication settings in effect for a placement *role*, which is one kind of keys. They follow from the
 * role's definition, the data nodes, and whether it is now *strict*, that is, records its owners in the registry.
 *
 * `lease`: an owner serves calls only while it holds a lease from another node; strict roles use leases from their
 * replicas instead. `confirmAlone`: an owner may confirm changes without a second node. `needsTwoHosts`: a change must
 * be stored on two hosts.
 */
export function chooseSettings(
  definition: PlacementRole,
  { replicas, disks }: RoleDisks,
  strict: boolean,
): ReplicaSettings {
  const { copies: requested = replicas ?? 2, lease = true, stored = true } = definition;
  const isVolatile = disks === 'others';
  const needsTwoHosts = replicas !== undefined && stored && requested > 1 && (strict || !isVolatile);
  const { confirmAlone = !needsTwoHosts } = definition;
  const settings = { copies: requested, lease, confirmAlone, needsTwoHosts };
  if (strict) return toStrictSettings(settings, definition, disks);
  // A role that is not strict only because it has one replica has not asked to stay available without that disk.
  return { ...settings, needsDataNode: isVolatile && definition.strict === 'if-replicated' };
}

function toStrictSettings(
  { copies, confirmAlone, needsTwoHosts }: ReplicaSettings,
  definition: PlacementRole,
  disks: RoleDisks['disks'],
): ReplicaSettings {
  return {
    // A role stays strict until all its nodes agree, even if the definition here has one copy.
    copies: copies === 1 ? 2 : copies,
    lease: false,
    confirmAlone: confirmAlone && !needsTwoHosts && isOneReplicaEnough(definition, disks),
    needsTwoHosts,
    ...(disks === 'others' && { disksMin: needsTwoHosts ? 2 : 1 }),
  };
}

/**
 * A role that asks for strict mode itself is never left to the memory of one node, nor to one disk if it also asks for
 * replicas.
 */
function isOneReplicaEnough({ strict, copies }: PlacementRole, disks: RoleDisks['disks']): boolean {
  return disks !== 'others' && (strict === 'default' || (disks === 'own' && copies === undefined));
}
