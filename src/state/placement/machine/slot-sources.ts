import { compareNewest, type History } from './history.js';
import { isReplica, type SlotClaim, type StrictLedger } from './strict-ledger.js';

/** A node, and what it has of a slot. */
export type Source = readonly [node: string, history: History];

/** The fewest nodes that have everything together; earlier ones are preferred. */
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
 * The nodes that have the confirmed changes of a strict slot; none if they are not here. It is the replica with the most changes, because a
 * shortened file looks whole. Earlier nodes are preferred.
 */
export function chooseStrictSources(
  all: readonly Source[],
  claim: SlotClaim | undefined,
  ledger: Pick<StrictLedger, 'isLost' | 'followsPlain'>,
): readonly Source[] {
  if (claim === undefined || claim.holders.length === 0) {
    return ledger.followsPlain ? chooseSources(all) : chooseUnlisted(all);
  }
  // Each strict term is claimed first, so a replica with a later one shows that the claim is outdated.
  const isLater = ([node, { newest }]: Source): boolean =>
    claim.holders.includes(node) && (newest?.term.counter ?? 0) > claim.term.counter;
  if (all.some(isLater)) return chooseUnlisted(all);
  const countOf = ([, { entries }]: Source): number =>
    entries.find(({ term }) => term.counter === claim.listedIn)?.last ?? 0;
  const replicas = all.filter(([node, history]) => isReplica(claim, node, history));
  if (replicas.length > 0) return replicas.toSorted((left, right) => countOf(right) - countOf(left)).slice(0, 1);
  // Each of them had every confirmed change, so together they lack only what all of them have lost.
  const damaged = all.filter(([node, history]) => history.isDamaged && claim.holders.includes(node));
  if (damaged.length === claim.holders.length) return damaged;
  const isGivenUp = (node: string): boolean => ledger.isLost(node) || damaged.some(([name]) => name === node);
  return claim.holders.every(isGivenUp) ? chooseUnlisted(all) : [];
}

/** Each term began with all confirmed changes, so the latest one has them. A damaged node may have been in a later term still. */
function chooseUnlisted(all: readonly Source[]): readonly Source[] {
  const latest = all.reduce((left, right) => (compareNewest(left[1], right[1]) < 0 ? right : left));
  return [latest, ...all.filter((source) => source !== latest && source[1].isDamaged)];
}
