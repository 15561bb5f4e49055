/**
 * One period in which one node owns a slot (a group of keys), like a term in Raft. A later term has a higher counter.
 * The owner's name and epoch, which grows with each restart, break ties, so two terms are never equal.
 */
export interface Term {
  readonly counter: number;
  readonly node: string;
  readonly epoch: number;
}

/** Below 0 if `left` is older. */
export function compareTerms(left: Term, right: Term): number {
  if (left.counter !== right.counter) return left.counter - right.counter;
  if (left.node !== right.node) return left.node < right.node ? -1 : 1;
  return left.epoch - right.epoch;
}

/** The later one of two terms, of which one may be unknown. */
export function laterTerm(left: Term | undefined, right: Term): Term {
  return left === undefined || compareTerms(left, right) < 0 ? right : left;
}

/** Identifies one change of a slot: the changes of a term are numbered from 1. */
export interface Version {
  readonly term: Term;
  readonly number: number;
}

/** Below 0 if `left` is older: by term first, and then by number. */
export function compareVersions(left: Version, right: Version): number {
  return compareTerms(left.term, right.term) || left.number - right.number;
}

/**
 * Marks a term as partial: its owner continues without the records of an earlier one. The mark is part of the epoch, so
 * each record and history carries it.
 */
export function toPartialTerm(term: Term): Term {
  return isPartialTerm(term) ? term : { ...term, epoch: term.epoch + partialMark };
}

/** True if a term has the mark of `toPartialTerm`. */
export function isPartialTerm({ epoch }: Term): boolean {
  return epoch >= partialMark;
}

/** Added to the epoch of a partial term. No real epoch is that high. */
const partialMark = 2 ** 52;
