/**
 * The rules by which a replica decides whether to take over a stream. `StreamReplica` applies them to its own state and
 * to the responses of the other nodes. A _strict_ stream names its leader in the registry, where `StrictEntry` makes
 * the final decision. A _term_ is a period with one leader and the same followers, so the nodes of the last term may
 * have the newest records. A record is _confirmed_ when all in-sync replicas have it.
 */
import type { Logger } from '../../../base/logger.ts';
import type { ReplicationParts } from './replication-context.ts';
import type { HeldRow, HeldStream } from './held-stream.ts';
import type { OtherReplicas } from './other-replicas.ts';

/** A replica's knowledge of its own state. */
export interface Standing {
  /** The local replica: its log, and its stored metadata (`row`). */
  readonly held: HeldStream;
  /** True if the replica was an in-sync follower with every confirmed record at its last update. */
  readonly hasAllConfirmed: boolean;
  /** True if the replica stepped down because of its disk, and has stored nothing since. */
  readonly hasDiskFailed: boolean;
  /** True while the replica still waits for the other nodes of its last term. */
  readonly mayWait: boolean;
}

/** True if this node should try to take over. With `needsAllResponses`, all nodes must have responded. */
export function isNextLeader(
  standing: Standing,
  others: OtherReplicas,
  needsAllResponses: boolean,
  logger: Logger,
): boolean {
  if (others.hasLeader || (standing.hasDiskFailed && standing.mayWait)) return false;
  // A node that does not respond may have more records, or be taking over. The wait is limited, because a node whose
  // disk hangs stays a member and never responds.
  if (needsAllResponses && !others.hasAllResponses) return false;
  return standing.held.row.definition.strict === true || winsElection(standing, others, logger);
}

/**
 * The election rule of a stream that is not strict. False while this node waits for the other nodes of its last term.
 */
function winsElection({ held, hasAllConfirmed, mayWait }: Standing, others: OtherReplicas, logger: Logger): boolean {
  const { ids, offline, higherRanked } = others;
  // `ids` are the replicas that other nodes have reported. If there are none, a corrupt replica still waits, because
  // the corruption may have destroyed the terms that name the other replicas.
  if (mayWait && held.isDamaged && ids.length === 0) return false;
  if (higherRanked.length > 0) return false;
  if (hasAllConfirmed || offline.length === 0) return true;
  if (mayWait) return false;
  const message = 'a stream continues without a node that may have more records; they are added when it is back';
  logger.warn(message, { stream: held.row.stream, node: offline.join(', ') });
  return true;
}

/** True if this node is an in-sync follower, and another node could replace it. */
export function isReplaceableFollower({ stream }: HeldRow, { self, directory, dataNodes }: ReplicationParts): boolean {
  const leaderInfo = directory.find(stream);
  // `present`: the leader (`home`) is online. `copies` are its in-sync followers.
  if (leaderInfo?.present !== true || leaderInfo.copies?.includes(self) !== true) return false;
  return dataNodes().some(({ name, isLeaving }) => name !== leaderInfo.home && !isLeaving);
}

/**
 * True if a follower should replace an unresponsive leader that is still a member. Only the registry can fence that
 * leader, so the stream must be strict. A stream that records topics would lose the events that are in flight to that
 * leader. It accepts that only if the leader is starved of CPU time and does not hand over, which may last for hours.
 */
export function shouldDepose(
  leader: string,
  { row, isProven }: HeldStream,
  { degraded, directory }: ReplicationParts,
): boolean {
  const { strict, topics } = row.definition;
  // `isProven`: this replica has had every confirmed record at some time since its start, so its disk is not an old
  // backup.
  if (strict !== true || !isProven) return false;
  if (!degraded.isHandoverOverdue(leader) && (topics !== undefined || !degraded.isUnresponsive(leader))) return false;
  // If only the old leader has work that needs the stream, the stream would move straight back.
  return directory.isPreferredLeader(row.stream) || !directory.findPreferredLeaders(row.stream).includes(leader);
}

/**
 * True if this node may be missing confirmed records when it takes over. Its new term is then marked as doubtful, so
 * that a returning replica submits its additional records instead of truncating them.
 */
export function mayMissRecords({ held, hasAllConfirmed }: Standing, { ids, missing }: OtherReplicas): boolean {
  // No other replica has responded, or a node that may have all confirmed records has not reported a replica.
  const isAlone = ids.length === 0 || missing.length > 0;
  // `hasLostNewestRecords`: the end of the local log was found to be incomplete. `isDamaged`: the replica is corrupt.
  return isAlone && (held.hasLostNewestRecords || (held.isDamaged && !hasAllConfirmed));
}
