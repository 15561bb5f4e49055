import { findAhead } from './outsiders.js';
import type { RoleContext } from './role-context.js';
import type { Source } from './slot-sources.js';
import type { Question } from './slot-state.js';
import { isHolder } from './strict-ledger.js';

/**
 * The listed holders that may have more confirmed changes of a strict slot than those that have answered. A disk does not show that it was
 * restored. So a holder that has restarted needs a second one, and a third one if the cluster must survive two failures.
 */
export function findAwaitedHolders(
  { self, view, peers, outsiders, now }: RoleContext,
  slot: number,
  { entry, joined, promises }: Question,
  all: readonly Source[],
): readonly string[] {
  if (entry?.epochs === undefined) return [];
  const { holders, epochs, listedIn, isLargeCluster } = entry;
  const shown = all.filter(([node, history]) => isHolder(entry, node, history));
  // A later term began with all confirmed changes, and has confirmed none.
  const isProven = ([node, { newest }]: Source): boolean =>
    view.findEpoch(node) === epochs[holders.indexOf(node)] || (newest?.term.counter ?? 0) > listedIn;
  const needed = isLargeCluster === true ? 3 : 2;
  if (shown.length === 0 || shown.length >= needed || shown.some(isProven)) return [];
  const isSeen = (node: string): boolean =>
    promises.get(node)?.newest !== undefined || (promises.has(node) && joined.includes(node) && peers.has(node));
  const unseen = holders.filter((node) => node !== self && !isSeen(node));
  if (unseen.length === 0 || outsiders === undefined) return unseen;
  // A holder may be back with a program that never joins the role.
  const outside = outsiders.endsOf(slot, now);
  const ahead = findAhead(outside, shown);
  return unseen.filter((node) => !outside.has(node) || ahead.includes(node));
}
