/**
 * Balances the partitions of one stream over the nodes. All leaders compute the same next move from the same shared
 * view of the cluster, so only one partition moves at a time, without a coordinator. The process terminates, because
 * each move either lowers the sum of the squared partition counts of the nodes, or shortens the path to such a move.
 */

/** The nodes that have one partition. */
export interface PartitionReplicas {
  readonly leader: string;
  readonly followers: readonly string[];
  /** The followers that may become the leader. */
  readonly electable: readonly string[];
}

/**
 * A move of the partition at `index`: the node `to` replaces the follower `from`. Without `from`, `to` is already a
 * follower and becomes the leader.
 */
export interface PartitionMove {
  readonly index: number;
  readonly to: string;
  readonly from?: string;
}

/** Returns a failure domain of a node: its zone or its host. */
type DomainOf = (node: string) => string | undefined;

/**
 * Returns the next move between `nodes`, which must be sorted. Leaders are balanced first, because they move without
 * copying records.
 */
export function findPartitionMove(
  partitions: readonly PartitionReplicas[],
  nodes: readonly string[],
  domains: readonly DomainOf[],
): PartitionMove | undefined {
  return findLeaderMove(partitions, nodes) ?? findFollowerMove(partitions, nodes, domains);
}

/**
 * Finds a leadership transfer that helps to balance the leaders. A partition can pass only to one of its followers, so
 * relieving a busy node may take a chain of transfers. This searches breadth-first for a chain that ends at a node
 * which leads at least two fewer partitions than its start, and returns the last transfer of that chain.
 */
function findLeaderMove(partitions: readonly PartitionReplicas[], nodes: readonly string[]): PartitionMove | undefined {
  const counts = countByNode(nodes, (node) => partitions.filter(({ leader }) => leader === node).length);
  const countMin = Math.min(...counts.values());
  for (const [start, sourceCount] of counts) {
    // Each node runs this check periodically, so a balanced cluster must not pay for a search from every node.
    if (sourceCount - 2 < countMin) break;
    const reached = new Set([start]);
    for (const node of reached) {
      const steps = partitions.flatMap(({ leader, electable }, index) => {
        return leader === node ? electable.flatMap((to) => (counts.has(to) ? { index, to } : [])) : [];
      });
      const [best] = steps.toSorted((one, other) => (counts.get(one.to) ?? 0) - (counts.get(other.to) ?? 0));
      if (best !== undefined && (counts.get(best.to) ?? 0) <= sourceCount - 2) return best;
      for (const { to } of steps) reached.add(to);
    }
  }
  return undefined;
}

/**
 * Finds a follower to move to a node with at least two fewer replicas. A move never reduces a partition's number of
 * zones or hosts, because the partition's leader would then replace that follower again.
 */
function findFollowerMove(
  partitions: readonly PartitionReplicas[],
  nodes: readonly string[],
  domains: readonly DomainOf[],
): PartitionMove | undefined {
  const replicas = partitions.map(({ leader, followers }) => [leader, ...followers]);
  const counts = [...countByNode(nodes, (node) => replicas.filter((names) => names.includes(node)).length)];
  for (const [from, sourceCount] of counts) {
    for (const [to] of counts.filter(([, count]) => count <= sourceCount - 2).toReversed()) {
      const index = replicas.findIndex((currentReplicas) => {
        // Index 0 is the leader, which is not moved here.
        if (currentReplicas.indexOf(from) < 1 || currentReplicas.includes(to)) return false;
        const newReplicas = currentReplicas.with(currentReplicas.indexOf(from), to);
        return domains.every(
          (domainOf) => countDomains(newReplicas, domainOf) >= countDomains(currentReplicas, domainOf),
        );
      });
      if (index !== -1) return { index, from, to };
    }
  }
  return undefined;
}

/** Returns the count of each node, in descending order. */
function countByNode(nodes: readonly string[], count: (node: string) => number): ReadonlyMap<string, number> {
  return new Map(nodes.map((node) => [node, count(node)] as const).toSorted((one, other) => other[1] - one[1]));
}

function countDomains(nodes: readonly string[], domainOf: DomainOf): number {
  return new Set(nodes.flatMap((node) => domainOf(node) ?? [])).size;
}
