import { readField } from '../base/errors.ts';
import type { HostNode } from './host-node.ts';
import { hostOf, perNode } from './host-of.ts';

/** A number of replicas that survives the loss of a node. */
export type ReplicationFactor = 2 | 3;

/** The number of replicas of all data that does not set its own: the option `copies`, or what follows from the voters. */
export type ReplicationOption = 1 | ReplicationFactor;

/** State table in which a node that uses the registry of other nodes remembers the number of replicas. */
export const joinTable = 'joined-1';

const replicasOf = perNode('replicas', ({ options }): { count: ReplicationOption | undefined } => ({
  count: hasDataOption(options) ? 1 : undefined,
}));

/** True if the options give the node a data directory, or another storage. */
export function hasDataOption(options: unknown): boolean {
  return (readField(options, 'data') ?? readField(options, 'storage')) !== undefined;
}

/** Called once, before any feature starts. */
export function setReplicas(node: Pick<HostNode, 'parts'>, count: ReplicationOption): void {
  replicasOf(node).count = count;
}

/** The number of replicas of a node with a data directory, and otherwise `undefined`. It is settled during the start. */
export function replicationOptionOf(node: Pick<HostNode, 'parts'>): ReplicationOption | undefined {
  return replicasOf(node).count;
}

/** Like `replicationOptionOf`, but also `undefined` with one replica. */
export function replicationFactorOf(node: Pick<HostNode, 'parts'>): ReplicationFactor | undefined {
  const factor = replicationOptionOf(node);
  return factor === 1 ? undefined : factor;
}

/**
 * The option `lingerMax` of a node: the longest time that a report is delayed so that it shares a batch with others.
 */
export function lingerMaxMsOf(node: Pick<HostNode, 'parts'>): number {
  const lingerMaxMs = readField(hostOf(node).options, 'lingerMaxMs');
  return typeof lingerMaxMs === 'number' ? lingerMaxMs : 0;
}
