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
