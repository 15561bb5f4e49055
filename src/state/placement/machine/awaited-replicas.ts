import { findAhead } from './outsiders.js';
import type { RoleContext } from './role-context.js';
import type { Source } from './slot-sources.js';
import type { Takeover, SlotState } from './slot-state.js';
import { isReplica } from './strict-ledger.js';

/**
 * Protects a strict slot (a group of keys that must lose no confirmed change) from continuing on a replica that was
 * restored from a backup. `Takeovers` calls it before this node becomes the owner. It returns the replicas listed in
 * the registry that the takeover must wait for, because they may have more confirmed changes than those that have
 * responded. `sources` has this node and each node that responded, with the history of its records.
 *
 * A disk does not show that it was restored. So replicas that have restarted are compared with every replica that is
 * running, including *outsiders*, which have not joined the role. One replica of three does not continue alone.
 *
 * One replica of two does continue, or else three nodes that stopped in turn would need exactly the last two. That is
 * safe if the registry has three voters: a restored voter must be wiped, so the registry has no majority while the
 * other replica is down.
 */
export function findAwaitedReplicas(
  { self, view, peers, outsiders, now }: RoleContext,
  slot: SlotState,
  { entry, joined, promises }: Takeover,
  sources: readonly Source[],
): readonly string[] {
  // `entry` is the slot's claim in the registry. It lists the replicas (`holders`), the epoch (start number) that each
  // had then, and the term in which they were listed. Claims of earlier releases have no epochs, and cannot be checked.
  if (entry?.epochs === undefined || outsiders === undefined) return [];
  const { holders: replicas, epochs, listedIn } = entry;
  const responded = sources.filter(([node, history]) => isReplica(entry, node, history));
  // A replica is up to date if it has not restarted since it was listed, or has records of a later term (period of
  // ownership) than the list. Such a term began with all confirmed changes, and has confirmed none.
  const isUpToDate = ([node, { newest }]: Source): boolean =>
    view.findEpoch(node) === epochs[replicas.indexOf(node)] || (newest?.term.counter ?? 0) > listedIn;
  if (responded.length === 0 || responded.some(isUpToDate)) return [];
  const hasRole = (node: string): boolean => peers.has(node) && view.present.has(node);
  // A *promise* is a node's consent to the takeover, with its history. An empty history is reliable only if the node
  // has had the role since the takeover began (`joined`), and so has read its disk.
  const hasReportedItsDisk = (node: string): boolean =>
    promises.get(node)?.newest !== undefined || (promises.has(node) && joined.includes(node) && hasRole(node));
  const unreported = replicas.filter((node) => node !== self && !hasReportedItsDisk(node));
  if (unreported.length === 0) return [];
  // A replica may have restarted with a program that never joins the role. Query such outsiders for the newest change
  // on their disks, and remember the responses in case they restart again.
  const outsiderEnds = outsiders.endsOf(slot.index, now);
  for (const [node, end] of outsiderEnds) if (end !== undefined) (slot.outsideEnds ??= new Map()).set(node, end);
  const ahead = findAhead(new Map([...(slot.outsideEnds ?? []), ...outsiderEnds]), responded);
  const areMostMissing = 2 * responded.length < replicas.length;
  // Wait for a replica that may be ahead. Also wait for one that is not an outsider, if it runs the role or if most
  // replicas are missing.
  return unreported.filter(
    (node) => ahead.includes(node) || (!outsiderEnds.has(node) && (areMostMissing || hasRole(node))),
  );
}
