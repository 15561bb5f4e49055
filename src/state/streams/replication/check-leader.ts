import { ClusterError } from '../../../base/errors.ts';
import { within } from '../../../base/time/waiting.ts';
import type { ReplicationParts } from './replication-context.ts';
import type { HeldRow } from './held-stream.ts';

/** The two sources that can confirm to the leader of a strict stream that it has no successor. */
export interface LeadershipChecks {
  /** The followers that the registry lists. Empty while the leader is not sure which those are. */
  readonly followers: readonly string[];
  /** Queries the registry for a successor. */
  readonly isReplaced: () => Promise<boolean>;
}

const timeoutMs = 5000;

/**
 * Verifies that this node still leads a strict stream, before a read reports the end of the stream. Rejects with
 * `unavailable` if another node may have acknowledged an append.
 *
 * A leader that was paused or partitioned does not notice its successor, and would mistake the end of its own log for
 * the end of the stream. A successor must be a listed follower and must be recorded in the registry, so a confirmation
 * from either all followers or the registry is enough. A follower confirms if its newest term (period of leadership) is
 * one that this leader knows.
 */
export async function checkLeader(
  row: HeldRow,
  { followers, isReplaced }: LeadershipChecks,
  parts: ReplicationParts,
): Promise<void> {
  const { stream, id } = row;
  const checkFollowers = async (): Promise<boolean> => {
    const statuses = await Promise.all(followers.map((node) => parts.peer(node).status({ stream, id })));
    const confirmations = statuses.map((status) => {
      // `holder` means that the node has a replica, and is not the leader.
      return status.kind === 'holder' && row.terms.some((term) => term.id === status.terms.at(-1)?.id);
    });
    return followers.length > 0 && !confirmations.includes(false);
  };
  const proofs = [checkFollowers(), isReplaced().then((is) => !is)].map(async (isLeader) => {
    if (!(await isLeader)) throw new ClusterError('conflict', 'another node may have taken over');
  });
  try {
    await within(parts.clock, timeoutMs, Promise.any(proofs));
  } catch (cause) {
    const message = `node ${parts.self} may not be the leader of stream ${stream} any more, so it does not know the end: read again`;
    throw new ClusterError('unavailable', message, { cause });
  }
}
