import type { ReplicationFactor } from '../../../host/replication-factor.ts';
import type { PlacementRole } from '../../../state/placement/api.ts';
import type { ResolvedBrokerLimits } from '../options.ts';

/** How the cluster replicates sessions and retained messages. */
export interface SessionReplication {
  readonly copies: 1 | 2 | 3;
  /**
   * If true, a session or retained topic never has two owners, and is unavailable without a majority. Otherwise both
   * sides of a partition serve it, and cannot merge it without loss: packet identifiers get mixed, and one of two
   * retained messages is dropped.
   */
  readonly strict: boolean;
}

/**
 * Derives the replication settings. The broker's `sessionCopies` takes precedence over the node's option `copies`
 * (`nodeReplicas`).
 */
export function toSessionReplication(
  { sessionCopies }: Pick<ResolvedBrokerLimits, 'sessionCopies'>,
  nodeReplicas: ReplicationFactor | undefined,
): SessionReplication {
  const copies = sessionCopies ?? nodeReplicas ?? 2;
  return { copies, strict: nodeReplicas !== undefined && copies > 1 };
}

/**
 * The settings of the role `mqtt` on this node. The data nodes hold its replicas even if they run no broker. A node
 * without a data directory learns the number of replicas from them.
 */
export function toRoleSettings(
  replication: SessionReplication,
  { sessionCopies }: Pick<ResolvedBrokerLimits, 'sessionCopies'>,
  hasDisk: boolean,
): Pick<PlacementRole, 'copies' | 'strict' | 'onDataNodes'> {
  if (sessionCopies === 1) return replication;
  const copies = hasDisk ? replication.copies : sessionCopies;
  return { onDataNodes: 'recruited', strict: 'if-replicated', ...(copies !== undefined && { copies }) };
}
