import { findAhead } from './outsiders.js';
import type { RoleContext } from './role-context.js';
import type { Source } from './slot-sources.js';
import type { Question, SlotState } from './slot-state.js';
import { isReplica } from './strict-ledger.js';

/**
 * The listed replicas that may have more confirmed changes of a strict slot than those that have answered. A disk does not show that it was
 * restored, so replicas that have restarted are compared with every replica that runs, and one of three does not go on alone.
 *
 * One of two does, or three nodes that stopped in turn would need exactly the last two. That is safe among three voters: a restored one must be
 * emptied, so the registry has no majority while the other replica is away.
 */
export function findAwaitedReplicas(
  { self, view, peers, outsiders, now }: RoleContext,
  slot: SlotState,
  { entry, joined, promises }: Question,
  all: readonly Source[],
): readonly string[] {
  if (entry?.epochs === undefined || outsiders === undefined) return [];
  const { holders: replicas, epochs, listedIn } = entry;
  const shown = all.filter(([node, history]) => isReplica(entry, node, history));
  // A later term began with all confirmed changes, and has confirmed none.
  const isProven = ([node, { newest }]: Source): boolean =>
    view.findEpoch(node) === epochs[replicas.indexOf(node)] || (newest?.term.counter ?? 0) > listedIn;
  if (shown.length === 0 || shown.some(isProven)) return [];
  const hasRole = (node: string): boolean => peers.has(node) && view.present.has(node);
  const isSeen = (node: string): boolean =>
    promises.get(node)?.newest !== undefined || (promises.has(node) && joined.includes(node) && hasRole(node));
  const unseen = replicas.filter((node) => node !== self && !isSeen(node));
  if (unseen.length === 0) return [];
  // A replica may be back with a program that never joins the role.
  const outside = outsiders.endsOf(slot.index, now);
  for (const [node, end] of outside) if (end !== undefined) (slot.outsideEnds ??= new Map()).set(node, end);
  const ahead = findAhead(new Map([...(slot.outsideEnds ?? []), ...outside]), shown);
  const isOutnumbered = 2 * shown.length < replicas.length;
  return unseen.filter((node) => ahead.includes(node) || (!outside.has(node) && (isOutnumbered || hasRole(node))));
}
