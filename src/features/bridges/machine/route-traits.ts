/** Finds a forward or subscription again after an edit of its bridge. See docs/decisions/0063-a-message-keeps-its-forward.md. */
import { hashText } from '../../../base/hash.js';

/** The fields of a route as texts, in four groups. `remote` is its place at the server, and `local` its topics on the bus. */
export type RouteTexts = Readonly<Record<(typeof groups)[number], string>>;

const groups = ['remote', 'local', 'where', 'rest'] as const;
const hashLength = 5;

/** What must be equal for two routes to be the same, from the surest to the weakest. */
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

/** The traits of a route: a short hash of each group. They are stored, so they must stay the same in later releases. */
export function textsToTraits(texts: RouteTexts): string {
  return groups
    .map((group) => hashText(texts[group]).toString(36).padStart(hashLength, '0').slice(-hashLength))
    .join('');
}

/** Whether two routes have the same condition. */
export function hasSameWhere(left: string, right: string): boolean {
  return pick(left, ['where']) === pick(right, ['where']);
}

/** The place in `after` of the route at `place` in `before`. It is `undefined` if the route was removed, or if several could be it. */
export function followRoute(before: readonly string[], place: number, after: readonly string[]): number | undefined {
  const olds = new Map(before.entries());
  const added = new Map(after.entries());
  for (const likeness of likenesses) {
    for (const [old, traits] of olds) {
      const [found, another] = findAlike(added, traits, likeness);
      if (found === undefined) continue;
      // Equal routes are paired in their order. Among others, a guess could send a message to the wrong place.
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
