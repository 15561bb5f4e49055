/**
 * Tracks which records were written without knowledge of earlier ones, so that they lose in a merge when the earlier
 * ones return.
 *
 * A *term* is one period in which a node owns a slot (a group of keys), and a *history* lists the terms whose changes a
 * node has. A term is *partial* if its owner began without the records of the last one, for example because both
 * replicas were down. Later terms inherit the mark until a node supplies those records.
 */
import { compareNewest, type History } from './history.ts';
import { compareTerms, isPartialTerm, type Term } from './term.ts';

/** True if the newest of these histories began without earlier records, and none of the others supplies them. */
export function staysPartial(histories: readonly History[]): boolean {
  const newest = histories.reduce((left, right) => (compareNewest(left, right) < 0 ? right : left));
  return endsPartial(newest) && !histories.some((other) => completes(other, newest));
}

/** True if `partial` began without earlier records, and `other` has them, or shows that there were none. */
export function completes(other: History, partial: History): boolean {
  if (!endsPartial(partial) || other.newest === undefined || endsPartial(other) || other.isDamaged) return false;
  // A newest term without changes shows that there were no records. Otherwise `other` must have changes that `partial`
  // lacks.
  return other.newest.last === 0 || !partial.covers(other);
}

/**
 * The counter of the first term in the run of partial terms that ends with `term`; 0 if no earlier records are missing.
 */
export function partialSince(history: History | undefined, term: Term): number {
  if (!isPartialTerm(term) || (history !== undefined && !endsPartial(history))) return 0;
  let since = term.counter;
  for (const entry of history?.entries.toReversed() ?? []) {
    if (compareTerms(entry.term, term) > 0) continue;
    if (!isPartialTerm(entry.term)) break;
    since = entry.term.counter;
  }
  return since;
}

/** True if the newest term of a history is partial: its owner was missing earlier records. */
export function endsPartial({ newest }: History): boolean {
  return newest !== undefined && isPartialTerm(newest.term);
}
