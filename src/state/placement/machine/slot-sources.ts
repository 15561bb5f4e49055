/**
 * Chooses from which nodes the new owner of a slot (a group of keys) takes the records. Each node has reported its
 * *history*: the changes that it has from each *term*, or period of ownership. For a strict slot, the *claim* in the
 * registry lists the in-sync replicas (`holders`), and `listedIn` is the counter of the term that wrote the list.
 */
import { compareNewest, type History } from './history.ts';
import { isReplica, listAwaitable, type SlotClaim, type StrictLedger } from './strict-ledger.ts';

/** A node, and the history of its records of a slot. */
export type Source = readonly [node: string, history: History];

/** Chooses the fewest nodes that together have all changes; earlier ones are preferred. */
export function chooseSources(all: readonly Source[]): readonly Source[] {
  let chosen: Source[] = [];
  for (const source of all) {
    if (chosen.some(([, history]) => history.covers(source[1]))) continue;
    chosen = chosen.filter(([, history]) => !source[1].covers(history));
    chosen.push(source);
  }
  return chosen;
}

/**
 * Chooses the nodes that have the confirmed changes of a strict slot; none if those nodes are absent. Normally that is
 * one listed replica. The one with the most changes is chosen, because another may have lost the end of its file
 * without noticing. Earlier nodes are preferred. If there is no list and the records may be from before the role became
 * strict (`mayHaveNonStrictRecords`), the choice is that of `chooseSources`.
 */
export function chooseStrictSources(
  all: readonly Source[],
  claim: SlotClaim | undefined,
  ledger: Pick<StrictLedger, 'isLost' | 'mayHaveNonStrictRecords'>,
): readonly Source[] {
  if (claim === undefined || claim.holders.length === 0) {
    return ledger.mayHaveNonStrictRecords ? chooseSources(all) : chooseUnlisted(all);
  }
  // Every term of a strict slot writes its claim before it begins. So if a listed replica has a later term than the
  // claim, the claim is outdated and its list does not apply.
  const hasLaterTerm = ([node, { newest }]: Source): boolean =>
    claim.holders.includes(node) && (newest?.term.counter ?? 0) > claim.term.counter;
  if (all.some(hasLaterTerm)) return chooseUnlisted(all);
  const countChangesInListedTerm = ([, { entries }]: Source): number =>
    entries.find(({ term }) => term.counter === claim.listedIn)?.last ?? 0;
  const replicas = all.filter(([node, history]) => isReplica(claim, node, history));
  if (replicas.length > 0) {
    return replicas
      .toSorted((left, right) => countChangesInListedTerm(right) - countChangesInListedTerm(left))
      .slice(0, 1);
  }
  // Each corrupt replica had every confirmed change, so their union is missing only what all of them have lost.
  const corrupt = all.filter(([node, history]) => history.isDamaged && claim.holders.includes(node));
  if (corrupt.length === claim.holders.length) return corrupt;
  // If every listed replica is corrupt or was declared lost by an operator, waiting is useless, so use the best data
  // left.
  const isLostOrCorrupt = (node: string): boolean => ledger.isLost(node) || corrupt.some(([name]) => name === node);
  return listAwaitable(claim).every(isLostOrCorrupt) ? chooseUnlisted(all) : [];
}

/**
 * Chooses the sources when no list of replicas applies. Each term began with all confirmed changes, so the latest one
 * has them. Corrupt nodes are added, because they may have been in an even later term.
 */
function chooseUnlisted(all: readonly Source[]): readonly Source[] {
  const latest = all.reduce((left, right) => (compareNewest(left[1], right[1]) < 0 ? right : left));
  return [latest, ...all.filter((source) => source !== latest && source[1].isDamaged)];
}
