/** How a replica judges itself when its stream needs a leader. For a strict stream, `StrictEntry` has the last word. */
import type { Logger } from '../../../base/logger.js';
import type { CopyParts } from './copy-context.js';
import type { HeldRow, HeldStream } from './held-stream.js';
import type { OtherReplicas } from './other-replicas.js';

/** What a replica knows about itself. */
export interface Standing {
  readonly held: HeldStream;
  /** It was a complete follower at its last update. */
  readonly hasAll: boolean;
  /** It gave up being the leader, and has stored nothing since. */
  readonly hasDiskFailed: boolean;
  /** Its time to wait for the other nodes of its last term is not over. */
  readonly mayWait: boolean;
}

/** True if this node should try to take over. With `isPatient`, it needs the answers of all nodes. */
export function isNextLeader(standing: Standing, others: OtherReplicas, isPatient: boolean, logger: Logger): boolean {
  if (others.hasLeader || (standing.hasDiskFailed && standing.mayWait)) return false;
  // A node that does not answer may have more, or be taking over. But one whose disk hangs stays a member and never answers.
  if (isPatient && !others.hasAllAnswers) return false;
  return standing.held.row.definition.strict === true || isBest(standing, others, logger);
}

/** For a stream that is not strict. False while this node waits for the other nodes of its last term. */
function isBest({ held, hasAll, mayWait }: Standing, others: OtherReplicas, logger: Logger): boolean {
  const { ids, away, better } = others;
  // The terms that name the partner may be lost.
  if (mayWait && held.isDamaged && ids.length === 0) return false;
  if (better.length > 0) return false;
  if (hasAll || away.length === 0) return true;
  if (mayWait) return false;
  const text = 'a stream continues without a node that may have more records; they are added when it is back';
  logger.warn(text, { stream: held.row.stream, node: away.join(', ') });
  return true;
}

/** True if the leader counts on the replica of this node, and another node could get one. */
export function isReplaceableCopy({ stream, format }: HeldRow, { self, directory, dataNodes }: CopyParts): boolean {
  const place = directory.find(stream);
  if (place?.present !== true || place.copies?.includes(self) !== true) return false;
  return dataNodes().some(({ name, isLeaving, isCurrent }) => {
    return name !== place.home && !isLeaving && (isCurrent || format === 1);
  });
}

/**
 * True if a follower should not wait for a leader that is still a member. Only the registry can fence that one, so the stream must be strict.
 * A stream that records topics stays, because it would lose the events that wait for that leader.
 */
export function shouldDepose(
  leader: string,
  { row, isProven }: HeldStream,
  { degraded, directory }: CopyParts,
): boolean {
  const { strict, topics } = row.definition;
  if (strict !== true || topics !== undefined || !isProven || !degraded.isUnresponsive(leader)) return false;
  // The stream would go back to the node whose work needs it.
  return directory.isPreferredLeader(row.stream) || !directory.findPreferredLeaders(row.stream).includes(leader);
}

/** See `Term.isDoubtful`. */
export function mayLackRecords({ held, hasAll }: Standing, { ids, missing }: OtherReplicas): boolean {
  const isAlone = ids.length === 0 || missing.length > 0;
  return isAlone && (held.hasLostEnd || (held.isDamaged && !hasAll));
}
