/**
 * Pure functions that compare the logs of a stream's replicas by their terms, without reading records. Replication uses
 * them to elect a leader, and to find the _fork_, the first sequence at which two logs differ. A replica's records from
 * the fork on are its _tail_.
 *
 * A record is _confirmed_ once its writer may have got a receipt for it, which happens only after all replicas of its
 * term have stored it. An unconfirmed tail may be truncated. Any other must be merged into the leader's log.
 */

/**
 * A period in which one leader wrote a stream with the same followers. A record is identified by the id of its term and
 * its sequence.
 */
export interface Term {
  /** 32 random hexadecimal digits. `number` is not unique, because both sides of a partition may use the same one. */
  readonly id: string;
  readonly number: number;
  /** The sequence of the term's first record. The term ends where the next one begins. */
  readonly first: number;
  /** The leader. */
  readonly home: string;
  /** The first follower. `undefined` if the leader was alone. */
  readonly copy?: string;
  /** Further followers. */
  readonly others?: readonly string[];
  /**
   * Set if the leader may be missing confirmed records, for example because it had corrupt data and took over without
   * the other replica.
   */
  readonly isDoubtful?: boolean;
}

/** The terms and the end of one node's log. */
export interface TermHistory {
  /** The terms, oldest first. A replica that is catching up knows terms that it has not reached. */
  readonly terms: readonly Term[];
  /** The sequence after the node's last record. */
  readonly next: number;
}

/** The followers of a term: the nodes besides the leader that had each of its records before the receipt. */
export function followersOfTerm(term: Term | undefined): readonly string[] {
  return term?.copy === undefined ? [] : [term.copy, ...(term.others ?? [])];
}

/** The leader and the followers of a term. */
export function replicasOfTerm(term: Term): readonly string[] {
  return [term.home, ...followersOfTerm(term)];
}

/** The terms that begin at or before the end of the node's log. */
export function reachedTerms({ terms, next }: TermHistory): readonly Term[] {
  return terms.filter(({ first }) => first <= next);
}

/** The first sequence at which two nodes do not have the same record. */
export function findFork(left: TermHistory, right: TermHistory): number {
  const ends = new Map(right.terms.map(({ id }, index) => [id, endOf(right, index)]));
  return left.terms.reduce((fork, { id }, index) => Math.max(fork, Math.min(ends.get(id) ?? 1, endOf(left, index))), 1);
}

/**
 * Returns the history of `replica`, completed with the terms that it has lost through corruption. Without them, its
 * newest records would seem to belong to an older term, and look like a fork.
 *
 * The missing terms are taken from the leader's history: those that follow the replica's last term, up to the first in
 * which it was not a replica. That is safe, because a node stores a term before its records. If it has records in the
 * range of such a term, it once had the term too.
 */
export function restoreLostTerms(replica: Candidate, leader: TermHistory): TermHistory {
  const index = leader.terms.findIndex(({ id }) => id === replica.terms.at(-1)?.id);
  if (!replica.isDamaged || index === -1) return replica;
  const later = leader.terms.slice(index + 1);
  const end = later.findIndex((term) => !replicasOfTerm(term).includes(replica.node));
  return { terms: [...replica.terms, ...(end === -1 ? later : later.slice(0, end))], next: replica.next };
}

/** Returns the sequence after the node's last record of the term at `index`. */
function endOf({ terms, next }: TermHistory, index: number): number {
  return Math.min(next, terms[index + 1]?.first ?? next);
}

/**
 * True if the tail of `replica` was certainly never confirmed. That is so if its last term had followers, and one of
 * that term's replicas led the next term. No record of the old term could be confirmed without that node, and the new
 * term began where that node's log ended. This requires that all replicas sync before they respond.
 */
export function isTailUnconfirmed(replica: TermHistory, leader: TermHistory): boolean {
  const last = reachedTerms(replica).at(-1);
  if (last?.copy === undefined) return false;
  const nextTerm = findNextTerm(leader, last);
  return nextTerm !== undefined && replicasOfTerm(last).includes(nextTerm.home);
}

/**
 * True if the tail of `replica` may consist of records that the leader once had and has lost from its disk. That is so
 * in two cases:
 *
 * - The leader has a term with `isDoubtful` that began before the end of the replica's log, and that the replica does
 *   not know.
 * - The replica was a follower, and its leader has continued without a term or records that it had sent to it. A leader
 *   stores records before it sends them, so it must have lost them.
 */
export function hasLeaderLostTail(replica: Candidate, leader: TermHistory): boolean {
  const last = reachedTerms(replica).at(-1);
  const isUnknownToReplica = ({ id }: Term): boolean => !replica.terms.some((term) => term.id === id);
  if (leader.terms.some((term) => term.isDoubtful === true && term.first < replica.next && isUnknownToReplica(term))) {
    return true;
  }
  if (last === undefined || !followersOfTerm(last).includes(replica.node)) return false;
  // The leader's history does not have the last term of `replica`. With a single follower, that means a loss. With
  // more, another follower may have taken over before it learned of that term, so it is a loss only if the same node
  // still led the next term.
  if (!leader.terms.some(({ id }) => id === last.id)) {
    return last.others === undefined || leader.terms.find(isUnknownToReplica)?.home === last.home;
  }
  const nextTerm = findNextTerm(leader, last);
  return nextTerm?.home === last.home && nextTerm.first < replica.next;
}

/** Marks the records before `next` as confirmed. `term` is the id of the term in which the last of them was written. */
export interface ConfirmedMark {
  readonly term: string;
  readonly next: number;
}

/**
 * Returns the sequence before which a node's records are known to be confirmed, or 0 if none are. The mark counts only
 * up to the end of its term, because later records may have replaced those that it was set for.
 */
export function findConfirmedEnd(history: TermHistory, mark: ConfirmedMark | undefined): number {
  const index = history.terms.findIndex(({ id }) => id === mark?.term);
  return mark === undefined || index === -1 ? 0 : Math.min(mark.next, endOf(history, index));
}

/**
 * True if a node's records from `from` on were certainly never confirmed, because they belong to its last term, and one
 * of `others` is a follower of that term and has none of them. This requires that all replicas sync before they
 * respond.
 */
export function isProvenUnconfirmed(
  history: TermHistory,
  mark: ConfirmedMark | undefined,
  from: number,
  others: readonly Candidate[],
): boolean {
  const last = history.terms.at(-1);
  if (last === undefined || from < last.first || from >= history.next || from < findConfirmedEnd(history, mark)) {
    return false;
  }
  return others.some(({ node, next }) => next <= from && followersOfTerm(last).includes(node));
}

function findNextTerm({ terms }: TermHistory, term: Term): Term | undefined {
  const index = terms.findIndex(({ id }) => id === term.id);
  return index === -1 ? undefined : terms[index + 1];
}

/** A node that could become the leader. */
export interface Candidate extends TermHistory {
  readonly node: string;
  /** True if corruption may have destroyed some of the node's consumers and positions. */
  readonly isDamaged: boolean;
  /** The node to which this candidate has just handed the stream over. */
  readonly successor?: string | undefined;
}

/**
 * True if `left` ranks above `right` in the leader election. The first of these that differs decides:
 *
 * 1. the newer term;
 * 2. more records;
 * 3. no corruption;
 * 4. being the `successor`, to which the last leader has handed the stream over;
 * 5. being the last leader;
 * 6. the smaller name.
 */
export function isBetterLeader(left: Candidate, right: Candidate, successor?: string): boolean {
  const [leftTerm, rightTerm] = [reachedTerms(left).at(-1), reachedTerms(right).at(-1)];
  const difference =
    (leftTerm?.number ?? 0) - (rightTerm?.number ?? 0) ||
    left.next - right.next ||
    Number(right.isDamaged) - Number(left.isDamaged) ||
    Number(left.node === successor) - Number(right.node === successor) ||
    Number(leftTerm?.home === left.node) - Number(rightTerm?.home === right.node);
  return difference === 0 ? left.node < right.node : difference > 0;
}

/**
 * Number of terms that are retained after their records are deleted. They let a returning node find where its log
 * forks.
 */
const oldTermsMax = 1024;

/** Appends a term to a history, and prunes old terms. `first` is the oldest record that the stream still has. */
export function addTerm(terms: readonly Term[], term: Term, first: number): readonly Term[] {
  const all = [...reachedTerms({ terms, next: term.first }), term];
  return all.slice(Math.max(0, all.findLastIndex((one) => one.first <= first) - oldTermsMax));
}

/** The term in which a record was written. */
export function findTerm(terms: readonly Term[], sequence: number): Term | undefined {
  return terms.findLast(({ first }) => first <= sequence);
}
