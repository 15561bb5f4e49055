/**
 * A queued message or dead letter must find its route, the forward or subscription that it belongs to, even if the
 * bridge file was edited meanwhile. Routes have no names, so they are identified by fingerprints ("traits") of their
 * fields, which still partly match after an edit. See docs/decisions/0063-a-message-keeps-its-forward.md.
 */
import { hashText } from '../../../base/hash.ts';

/**
 * The fields of a route, serialized in four groups. `remote` is its location on the server, and `local` its topics on
 * the bus.
 */
export type RouteStrings = Readonly<Record<(typeof groups)[number], string>>;

const groups = ['remote', 'local', 'where', 'rest'] as const;
const hashLength = 5;

/** Sets of groups that must be equal for two routes to match, from the strongest match to the weakest. */
const matchCriteria: readonly (readonly (keyof RouteStrings)[])[] = [
  groups,
  ['remote', 'local', 'where'],
  ['remote', 'where', 'rest'],
  ['remote', 'local', 'rest'],
  ['remote', 'where'],
  ['remote', 'local'],
  ['local', 'where', 'rest'],
  ['local', 'where'],
];

/**
 * Computes the fingerprint of a route: a short hash of each group. Fingerprints are stored, so later releases must not
 * change this function.
 */
export function hashRouteStrings(strings: RouteStrings): string {
  return groups
    .map((group) => hashText(strings[group]).toString(36).padStart(hashLength, '0').slice(-hashLength))
    .join('');
}

/** Whether two routes have the same condition. */
export function hasSameWhere(left: string, right: string): boolean {
  return pickHashes(left, ['where']) === pickHashes(right, ['where']);
}

/**
 * Finds the route `before[index]` in `after`, and returns its index there. Both lists have the fingerprints of routes.
 * Returns `undefined` if the route was removed or the match is ambiguous.
 */
export function findRouteAfterEdit(
  before: readonly string[],
  index: number,
  after: readonly string[],
): number | undefined {
  const unmatchedOld = new Map(before.entries());
  const unmatchedNew = new Map(after.entries());
  for (const criteria of matchCriteria) {
    for (const [old, fingerprint] of unmatchedOld) {
      const [found, secondMatch] = findMatching(unmatchedNew, fingerprint, criteria);
      if (found === undefined) continue;
      // Identical routes are paired in order. Any other match must be unique, because a guess could send a message to
      // the wrong destination.
      const isUnambiguous =
        criteria === groups ||
        (secondMatch === undefined && findMatching(unmatchedOld, fingerprint, criteria).length === 1);
      if (!isUnambiguous) continue;
      if (old === index) return found;
      unmatchedOld.delete(old);
      unmatchedNew.delete(found);
    }
  }
  return undefined;
}

function findMatching(
  routes: ReadonlyMap<number, string>,
  fingerprint: string,
  criteria: readonly (keyof RouteStrings)[],
): number[] {
  const expected = pickHashes(fingerprint, criteria);
  return [...routes].flatMap(([index, other]) => (pickHashes(other, criteria) === expected ? [index] : []));
}

function pickHashes(fingerprint: string, criteria: readonly (keyof RouteStrings)[]): string {
  return criteria.map((group) => fingerprint.slice(groups.indexOf(group) * hashLength).slice(0, hashLength)).join('');
}
