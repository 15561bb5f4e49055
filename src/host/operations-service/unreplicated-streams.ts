/** The fields of a `StreamInfo` that describe the replicas of a stream. */
export interface StreamReplicas {
  readonly name: string;
  /** The leader. */
  readonly home: string;
  /** The in-sync follower, if there is one. */
  readonly copy?: string;
  readonly definition: { readonly copies?: number | undefined };
  readonly partitions?: readonly StreamReplicas[];
}

/**
 * Describes each stream or partition that this node leads, and that should be replicated but has no in-sync follower.
 */
export function findUnreplicated(nodeName: string, streams: readonly StreamReplicas[]): readonly string[] {
  return streams
    .flatMap((stream) => stream.partitions ?? stream)
    .filter(
      ({ home: leaderName, copy: inSyncFollower, definition: { copies: replicaCount = 1 } }) =>
        leaderName === nodeName && replicaCount > 1 && inSyncFollower === undefined,
    )
    .map(({ name }) => `stream ${name} lacks an in-sync replica`);
}
