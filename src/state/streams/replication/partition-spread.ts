import { partitionOf } from '../replication-settings.ts';
import { findPartitionMove, type PartitionMove } from '../machine/partition-moves.ts';
import type { ReplicationParts } from './replication-context.ts';
import type { StreamReplica } from './stream-replica.ts';

/** Interval between two checks, and so also between two moves. */
const checkIntervalMs = 2000;
/**
 * Time for which the set of nodes must be stable before anything moves, so that a rolling restart is rebalanced once,
 * at its end.
 */
const stablePeriodMs = 30_000;

/**
 * Rebalances partitioned streams, so that each node leads and stores about as many of a stream's partitions as the
 * others. It computes the next move of each stream (`group`) with `findPartitionMove`, and starts it if this node leads
 * the partition that moves.
 */
export class PartitionSpread {
  readonly #parts: ReplicationParts;
  /** The serialized set of nodes at the last check. Any difference, including a restart, begins a new stable period. */
  #nodesKey = '';
  #stableAtMs = 0;
  #nextCheckAtMs = 0;

  constructor(parts: ReplicationParts) {
    this.#parts = parts;
  }

  check(replicas: ReadonlyMap<string, StreamReplica>): void {
    const { clock, directory } = this.#parts;
    if (clock.now() < this.#nextCheckAtMs) return;
    this.#nextCheckAtMs = clock.now() + checkIntervalMs;
    const groups = new Set([...replicas.values()].flatMap(({ row }) => partitionOf(row.definition)?.group ?? []));
    if (groups.size === 0) return;
    const nodes = this.#findStableNodes();
    for (const group of groups) {
      const move = nodes && this.#findMove(group, nodes);
      for (const { name, partition } of directory.findPartitions(group)) {
        // Only partitions that this node leads have a `leader`. Passing `undefined` cancels an earlier move.
        void replicas
          .get(name)
          ?.leader?.replicaSet.policy.rebalance(partition.index === move?.index ? move : undefined);
      }
    }
  }

  /** Returns the nodes that should have partitions, or `undefined` while that set is not stable. */
  #findStableNodes(): readonly string[] | undefined {
    const { self, clock, dataNodes, degraded } = this.#parts;
    const others = dataNodes().filter(({ isLeaving }) => !isLeaving);
    const all = [self, ...others.map(({ name }) => name)].toSorted();
    // Degraded nodes, such as those with a slow disk, get no partitions.
    const avoided = degraded.findAvoided(() => all);
    const nodesKey = JSON.stringify([
      others.map(({ name, epoch }) => `${name} ${epoch}`).toSorted(),
      avoided.toSorted(),
    ]);
    if (nodesKey !== this.#nodesKey) this.#stableAtMs = clock.now() + stablePeriodMs;
    this.#nodesKey = nodesKey;
    return clock.now() < this.#stableAtMs ? undefined : all.filter((name) => !avoided.includes(name));
  }

  /** Returns the next move. Nothing moves while a partition is missing its leader or a replica. */
  #findMove(group: string, nodes: readonly string[]): PartitionMove | undefined {
    const { self, directory, hostOf, zoneOf } = this.#parts;
    const partitions = directory.findPartitions(group);
    const completePartitions = partitions.flatMap(
      ({ name, place: { present, home: leader, copies: followers = [], definition } }) => {
        if (!present || followers.length + 1 < Math.min(definition.copies ?? 1, nodes.length)) return [];
        // If some nodes have work that only the leader can do, such as sending a queue, only they may become the
        // leader.
        const preferred = [
          ...directory.findPreferredLeaders(name),
          ...(directory.isPreferredLeader(name) ? [self] : []),
        ];
        return {
          leader,
          followers,
          electable: followers.filter((node) => preferred.length === 0 || preferred.includes(node)),
        };
      },
    );
    return completePartitions.length === partitions[0]?.partition.count
      ? findPartitionMove(completePartitions, nodes, [hostOf, zoneOf])
      : undefined;
  }
}
