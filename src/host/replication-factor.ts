import { readField } from '../base/errors.ts';
import type { HostNode } from './host-node.ts';
import { hostOf } from './host-of.ts';

/** The values of the node option `copies` that turn replication on: the number of replicas of all data. */
export type ReplicationFactor = 2 | 3;

/**
 * All values of the node option `copies`. With any of them, a device report is acknowledged only after the streams,
 * rules and bridges that select it have stored it. The value 1 has only that effect, and adds no replicas.
 */
export type ReplicationOption = 1 | ReplicationFactor;

/** The option `copies` of a node. */
export function replicationOptionOf(node: Pick<HostNode, 'parts'>): ReplicationOption | undefined {
  const factor = readField(hostOf(node).options, 'copies');
  return factor === 1 || factor === 2 || factor === 3 ? factor : undefined;
}

/**
 * The replication factor of a node: the default for all data that it defines or stores. If undefined, each feature uses
 * its own default.
 */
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
