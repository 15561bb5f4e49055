/** One period in which one node owns a slot. A later term has a higher counter; two terms are never equal. */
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

/** Later terms are newer, and in one term later numbers. */
export function compareVersions(left: Version, right: Version): number {
  return compareTerms(left.term, right.term) || left.number - right.number;
}

/**
 * The term in which an owner goes on without the records of an earlier one. The mark is a part of the epoch, so each record and history carries
 * it, also through nodes of releases that do not know it.
 */
export function toPartialTerm(term: Term): Term {
  return isPartialTerm(term) ? term : { ...term, epoch: term.epoch + partialMark };
}

/** See `toPartialTerm`. */
export function isPartialTerm({ epoch }: Term): boolean {
  return epoch >= partialMark;
}

/** No epoch of a node is so high. */
const partialMark = 2 ** 52;
