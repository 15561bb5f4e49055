/** A time in which one leader wrote a stream, with the same followers. A record is known by the id of its term and its sequence. */
export interface Term {
  /** Random, 32 hexadecimal digits: both halves of a partition may use the same number. */
  readonly id: string;
  readonly number: number;
  /** The sequence of its first record. It ends where the next term begins. */
  readonly first: number;
  /** The leader. */
  readonly home: string;
  /** The node that had each record of this term before its receipt. */
  readonly copy?: string;
  /** Further such nodes. A node of an earlier release never takes part in such a term. */
  readonly others?: readonly string[];
  /** Its leader had damage and took over without the other replica, so it may lack confirmed records. */
  readonly isDoubtful?: boolean;
}

/** What one node has of a stream. */
export interface TermHistory {
  /** The oldest first. A replica that is catching up knows terms that it has not reached. */
  readonly terms: readonly Term[];
  /** The sequence after its last record. */
  readonly next: number;
}

/** The nodes besides the leader that had each record of a term before its receipt. */
export function copiesOfTerm(term: Term | undefined): readonly string[] {
  return term?.copy === undefined ? [] : [term.copy, ...(term.others ?? [])];
}

/** The leader and the followers of a term. */
export function replicasOfTerm(term: Term): readonly string[] {
  return [term.home, ...copiesOfTerm(term)];
}

/** The terms that a node has reached. */
export function reachedTerms({ terms, next }: TermHistory): readonly Term[] {
  return terms.filter(({ first }) => first <= next);
}

/** The first sequence at which two nodes do not have the same record. */
export function findFork(left: TermHistory, right: TermHistory): number {
  const ends = new Map(right.terms.map(({ id }, index) => [id, endOf(right, index)]));
  return left.terms.reduce((fork, { id }, index) => Math.max(fork, Math.min(ends.get(id) ?? 1, endOf(left, index))), 1);
}

/**
 * The history of a damaged node with the next terms of the leader in which it took part itself. It stored them before their records, so if it has
 * such records, it has only lost the terms.
 */
export function recallTerms(own: Candidate, leader: TermHistory): TermHistory {
  const index = leader.terms.findIndex(({ id }) => id === own.terms.at(-1)?.id);
  if (own.isDamaged !== true || index === -1) return own;
  const later = leader.terms.slice(index + 1);
  const end = later.findIndex((term) => !replicasOfTerm(term).includes(own.node));
  return { terms: [...own.terms, ...(end === -1 ? later : later.slice(0, end))], next: own.next };
}

function endOf({ terms, next }: TermHistory, index: number): number {
  return Math.min(next, terms[index + 1]?.first ?? next);
}

/**
 * True if the records that only `own` has never got a receipt. That is sure when each needed several nodes, and one of these began the next term
 * without them. All must sync before they answer.
 */
export function isTailUnconfirmed(own: TermHistory, leader: TermHistory): boolean {
  const last = reachedTerms(own).at(-1);
  if (last?.copy === undefined) return false;
  const successor = findSuccessor(leader, last);
  return successor !== undefined && replicasOfTerm(last).includes(successor.home);
}

/**
 * True if the disk of a leader has lost records, or may have. It is sure when the leader went on without a term or records of its own, which its follower
 * got only after the leader had stored them.
 */
export function hasLeaderLostTail(own: Candidate, leader: TermHistory): boolean {
  const last = reachedTerms(own).at(-1);
  const isNew = ({ id }: Term): boolean => !own.terms.some((term) => term.id === id);
  if (leader.terms.some((term) => term.isDoubtful === true && term.first < own.next && isNew(term))) return true;
  if (last === undefined || !copiesOfTerm(last).includes(own.node)) return false;
  // The other replica of a term may take over before it has learned of that term.
  if (!leader.terms.some(({ id }) => id === last.id)) {
    return last.others === undefined || leader.terms.find(isNew)?.home === last.home;
  }
  const successor = findSuccessor(leader, last);
  return successor?.home === last.home && successor.first < own.next;
}

/** Says that the records before `next` were confirmed, and in which term the last of them was written. */
export interface ConfirmedMark {
  readonly term: string;
  readonly next: number;
}

/** The sequence before which the records of a node are known to be confirmed. A mark does not count for records that have replaced its own. */
export function findConfirmedEnd(history: TermHistory, mark: ConfirmedMark | undefined): number {
  const index = history.terms.findIndex(({ id }) => id === mark?.term);
  return mark === undefined || index === -1 ? 0 : Math.min(mark.next, endOf(history, index));
}

function findSuccessor({ terms }: TermHistory, term: Term): Term | undefined {
  const index = terms.findIndex(({ id }) => id === term.id);
  return index === -1 ? undefined : terms[index + 1];
}

/** A node that could become the leader. */
export interface Candidate extends TermHistory {
  readonly node: string;
  /** Its consumers and positions may be incomplete. Nodes of earlier releases do not say. */
  readonly isDamaged?: boolean;
  /** It has just left the stream to this node. */
  readonly successor?: string | undefined;
}

/**
 * True if `left` should take over rather than `right`. The first difference decides: the newer term, more records, no damage, the `successor` that
 * the last leader has named, the last leader, the smaller name.
 */
export function isBetterLeader(left: Candidate, right: Candidate, knowsDamage: boolean, successor?: string): boolean {
  const [ofLeft, ofRight] = [reachedTerms(left).at(-1), reachedTerms(right).at(-1)];
  const lead =
    (ofLeft?.number ?? 0) - (ofRight?.number ?? 0) ||
    left.next - right.next ||
    (knowsDamage ? Number(right.isDamaged) - Number(left.isDamaged) : 0) ||
    Number(left.node === successor) - Number(right.node === successor) ||
    Number(ofLeft?.home === left.node) - Number(ofRight?.home === right.node);
  return lead === 0 ? left.node < right.node : lead > 0;
}

/** Terms that a stream keeps although their records are deleted. They tell a returning node where it left. */
const oldTermsMax = 1024;

/** The history with a new term. `first` is the oldest record that the stream still has. */
export function addTerm(terms: readonly Term[], term: Term, first: number): readonly Term[] {
  const all = [...reachedTerms({ terms, next: term.first }), term];
  return all.slice(Math.max(0, all.findLastIndex((one) => one.first <= first) - oldTermsMax));
}

/** The term in which a record was written. */
export function findTerm(terms: readonly Term[], sequence: number): Term | undefined {
  return terms.findLast(({ first }) => first <= sequence);
}
