/** Compatibility with nodes of release 0.2.0, which misreport the replicas of partitioned streams. */
import type { CallerRetries } from '../../cluster/rpc/machine/retry-policy.ts';
import { type NodeCondition, invokeOnNode, type OperationsCaller } from './operations-contract.ts';
import { describeUnreplicated, findUnreplicated, type StreamReplicas } from './unreplicated-streams.ts';

const timeoutMs = 3000;

/**
 * The condition of a node of any release: the state that an operator must know before a drain. Its `unsettled`
 * describes what is still starting, is moving, or has no complete replica.
 */
export interface CheckedCondition extends NodeCondition {
  /** True if the node misreports partitioned streams and the cluster has some, so that `unsettled` was corrected. */
  readonly isCorrected: boolean;
}

/**
 * Fetches the condition of a node, and corrects it for release 0.2.0.
 *
 * That release checks the replicas of a partitioned stream in the stream's summary, which never lists any. The leader
 * of the first partition therefore always reports a missing replica, and the leaders of the other partitions never do.
 * For such a node, this function removes the false report, and checks the partitions that the node leads. Later
 * releases set `checksPartitions`, and need no correction.
 */
export async function fetchCondition(
  caller: OperationsCaller,
  node: string,
  retries?: CallerRetries,
): Promise<CheckedCondition> {
  const condition = await invokeOnNode(caller, { node, timeoutMs, ...retries }, 'condition', undefined);
  if (condition.checksPartitions === true || condition.storage === 'none') return { ...condition, isCorrected: false };
  const partitioned = (await listStreams(caller, node)).filter(({ partitions }) => partitions !== undefined);
  const falseReports = new Set(partitioned.map(describeUnreplicated));
  const unsettled = [
    ...condition.unsettled.filter((text) => !falseReports.has(text)),
    ...findUnreplicated(node, partitioned),
  ];
  return { ...condition, unsettled, isCorrected: partitioned.length > 0 };
}

/**
 * Calls the streams service by name instead of importing its contract, because a minimal node (`scalebus/core`) can be
 * drained too and must not load the streams feature.
 */
function listStreams(caller: OperationsCaller, node: string): Promise<readonly StreamReplicas[]>;
function listStreams(caller: OperationsCaller, node: string): Promise<unknown> {
  return caller.invoke('scalebus.stream-access', 'list', undefined, { node, timeoutMs });
}
