/**
 * Fingerprints ("traits") that identify a forward or subscription across edits of its bridge. See
 * docs/decisions/0063-a-message-keeps-its-forward.md.
 */
import { hashText } from '../../../base/hash.js';

/**
 * The fields of a route, serialized in four groups. `remote` is its location on the server, and `local` its topics on
 * the bus.
 */
export type RouteTexts = Readonly<Record<(typeof groups)[number], string>>;

const groups = ['remote', 'local', 'where', 'rest'] as const;
const hashLength = 5;

/** Sets of groups that must be equal for two routes to match, from the strongest match to the weakest. */
const likenesses: readonly (readonly (keyof RouteTexts)[])[] = [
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
export function textsToTraits(texts: RouteTexts): string {
  return groups
    .map((group) => hashText(texts[group]).toString(36).padStart(hashLength, '0').slice(-hashLength))
    .join('');
}

/** Whether two routes have the same condition. */
export function hasSameWhere(left: string, right: string): boolean {
  return pick(left, ['where']) === pick(right, ['where']);
}

/**
 * Finds the route `before[place]` in `after`, and returns its index. Returns `undefined` if the route was removed or
 * the match is ambiguous.
 */
export function followRoute(before: readonly string[], place: number, after: readonly string[]): number | undefined {
  const olds = new Map(before.entries());
  const added = new Map(after.entries());
  for (const likeness of likenesses) {
    for (const [old, traits] of olds) {
      const [found, another] = findAlike(added, traits, likeness);
      if (found === undefined) continue;
      // Identical routes are paired in order. Any other match must be unique, because a guess could send a message to
      // the wrong destination.
      const isSure = likeness === groups || (another === undefined && findAlike(olds, traits, likeness).length === 1);
      if (!isSure) continue;
      if (old === place) return found;
      olds.delete(old);
      added.delete(found);
    }
  }
  return undefined;
}

function findAlike(
  routes: ReadonlyMap<number, string>,
  traits: string,
  likeness: readonly (keyof RouteTexts)[],
): number[] {
  const wanted = pick(traits, likeness);
  return [...routes].flatMap(([place, other]) => (pick(other, likeness) === wanted ? [place] : []));
}

function pick(traits: string, likeness: readonly (keyof RouteTexts)[]): string {
  return likeness.map((group) => traits.slice(groups.indexOf(group) * hashLength).slice(0, hashLength)).join('');
}
