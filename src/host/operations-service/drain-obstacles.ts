import { ClusterError, withoutCode } from '../../base/errors.ts';
import { invokeOnNode, type NodeCondition, type OperationsCaller } from './operations-contract.ts';

/**
 * The reasons why a drain has to wait. A drain moves the work of a node to the others and stops it, which is only safe
 * while the rest of the cluster is healthy.
 */
export interface DrainObstacles {
  /** Descriptions of the problems, such as a member that is suspect, or data without an in-sync replica. */
  readonly problems: readonly string[];
  /** The other nodes that are being drained. */
  readonly drainingNodes: readonly string[];
}

/** Fetches the state of a node that an operator must know before a drain. */
export function fetchCondition(caller: OperationsCaller, node: string): Promise<NodeCondition> {
  return invokeOnNode(caller, { node, timeoutMs: 3000 }, 'condition', undefined);
}

/** Formats the first five obstacles. Returns an empty string if there is none. */
export function obstaclesToText({ problems: unsettled, drainingNodes: rivals }: DrainObstacles): string {
  return [...unsettled, ...rivals.map((name) => `${name} is being drained`)].slice(0, 5).join('; ');
}

/**
 * Queries each of the `instances` of the operations service for reasons why the node `drainedNode` must not stop yet.
 */
export async function findDrainObstacles(
  caller: OperationsCaller,
  drainedNode: string,
  members: readonly { readonly name: string; readonly address: string; readonly status: string }[],
  instances: readonly { readonly node: string }[],
): Promise<DrainObstacles> {
  const problems = members.flatMap(({ name, status }) => (status === 'alive' ? [] : [`${name} is ${status}`]));
  const drainingNodes: string[] = [];
  const voterLists = new Map<string, NodeCondition['voters']>();
  const unreachableAddresses = new Set<string>();
  const queryNode = async (name: string): Promise<void> => {
    try {
      const condition = await fetchCondition(caller, name);
      problems.push(...condition.unsettled.map((text) => `on ${name} ${text}`));
      // `needed` lists the nodes that the queried node depends on, each with the reason why it must not stop.
      for (const { node, reason } of condition.needed ?? []) if (node === drainedNode) problems.push(reason);
      if (name !== drainedNode && condition.isNextToStop) drainingNodes.push(name);
      // The *voters* are the nodes that replicate the registry, the cluster's configuration store, by Raft. Each voter
      // returns the addresses of all voters, and of those that it cannot connect to.
      voterLists.set(name, condition.voters);
      for (const address of condition.unreached ?? []) unreachableAddresses.add(address);
    } catch (error) {
      problems.push(`${name} does not answer: ${withoutCode(ClusterError.from(error, 'internal').message)}`);
    }
  };
  await Promise.all(instances.map(({ node: name }) => queryNode(name)));
  // Voters that respond to this query over a link that they opened, but cannot be reached at their own address.
  const unreachableVoters = members.filter(
    ({ name, address }) => name !== drainedNode && voterLists.has(name) && unreachableAddresses.has(address),
  );
  if (wouldLoseMajority(voterLists.get(drainedNode) ?? [], [...voterLists.values()], unreachableVoters.length)) {
    const causes = unreachableVoters.map(({ address }) => `, as the voter ${address} does not answer at that address`);
    problems.push(`the registry would lose its majority${causes.join('')}`);
  }
  return { problems, drainingNodes };
}

/**
 * Whether the registry would lose its majority if the drained node stopped.
 *
 * `drainedVoterList` has the voters as the drained node knows them, and `voterLists` has the voters as each responding
 * node knows them. A responding node counts as a voter only if it has the same list, because a removed voter may not
 * know of its removal. `unreachableCount` of the responding voters cannot
 * be reached by other voters, and so cannot vote.
 *
 * Returns false with fewer than three voters, or if the majority is already lost, because waiting would not help.
 */
function wouldLoseMajority(
  drainedVoterList: readonly string[],
  voterLists: readonly NodeCondition['voters'][],
  unreachableCount: number,
): boolean {
  const respondingVoters = voterLists.filter((list) => list.join() === drainedVoterList.join()).length;
  const majority = Math.floor(drainedVoterList.length / 2) + 1;
  return (
    drainedVoterList.length >= 3 && respondingVoters >= majority && respondingVoters - unreachableCount <= majority
  );
}
