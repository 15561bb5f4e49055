import { findOutsidersAhead } from './outsiders.ts';
import type { RoleContext } from './role-context.ts';
import type { Source } from './slot-sources.ts';
import type { Takeover, SlotState } from './slot-state.ts';
import { isReplica, listAwaitable } from './strict-ledger.ts';

/**
 * Returns the replicas that this node must wait for before it takes over a strict slot, a group of keys that must lose
 * no confirmed change. Called by `Takeovers`. `sources` has this node and each node that has responded to the takeover,
 * each with its *history*, a summary of the changes that it has. A *term* is one node's period of owning the slot.
 *
 * The slot's claim in the registry lists the replicas that have every confirmed change, so normally any one of them is
 * enough. But a replica that has restarted may have been restored from an old backup, and its disk does not show that.
 * So if all responding replicas have restarted, the takeover waits for the other listed replicas:
 * - always for one that is running, until it has shown what is on its disk;
 * - for one that is down, only if fewer than half of the replicas have responded.
 *
 * So one replica of two may continue alone. Otherwise, after three nodes were stopped one by one, the slot would need
 * exactly the two that stopped last. This is safe if the three nodes are also the registry's voters. The operator must
 * wipe the registry data of a restored voter, so the registry regains its majority only when the other replica runs
 * too, and no takeover happens before that.
 */
export function findAwaitedReplicas(
  { self, view, peers, outsiders, now }: RoleContext,
  slot: SlotState,
  { claim, replicasInRole, promises }: Takeover,
  sources: readonly Source[],
): readonly string[] {
  // The claim has the epoch of each replica, which grows with each restart, and the counter of the term that wrote the
  // list (`listedIn`). A claim without epochs cannot be checked.
  if (claim?.epochs === undefined || outsiders === undefined) return [];
  const { holders: replicas, epochs, listedIn } = claim;
  const stored = listAwaitable(claim);
  const responded = sources.filter(([node, history]) => isReplica(claim, node, history));
  // A replica is certainly up to date if it has not restarted since it was listed. It also is if its records are of a
  // later term than the list: that term began with all confirmed changes, and could not confirm more without writing a
  // new list. One without a data directory cannot have been restored.
  const isUpToDate = ([node, { newest }]: Source): boolean =>
    !stored.includes(node) ||
    view.findEpoch(node) === epochs[replicas.indexOf(node)] ||
    (newest?.term.counter ?? 0) > listedIn;
  if (responded.length === 0 || responded.some(isUpToDate)) return [];
  const hasRole = (node: string): boolean => peers.has(node) && view.present.has(node);
  // Each node responds to the takeover with a promise that carries its history. A node that has not joined the role
  // (the kind of keys that the slot belongs to) sends an empty history without reading its disk. So an empty one counts
  // only if the node has been in the role since the takeover began.
  const hasReportedItsDisk = (node: string): boolean =>
    promises.get(node)?.newest !== undefined || (promises.has(node) && replicasInRole.includes(node) && hasRole(node));
  const unreported = stored.filter((node) => node !== self && !hasReportedItsDisk(node));
  if (unreported.length === 0) return [];
  // A replica may have restarted with a program that never joins the role. Query these *outsiders* for the newest
  // change on their disks, and remember the responses in case they restart again.
  const newestByOutsider = outsiders.newestChangesOf(slot.index, now);
  for (const [node, newestChange] of newestByOutsider) {
    if (newestChange !== undefined) (slot.outsideEnds ??= new Map()).set(node, newestChange);
  }
  const outsidersAhead = findOutsidersAhead(new Map([...(slot.outsideEnds ?? []), ...newestByOutsider]), responded);
  const areMostMissing = 2 * responded.length < stored.length;
  // Wait for an outsider that has later changes or has not responded yet. Wait for any other replica if it runs the
  // role, and so will report soon, or if most replicas are missing.
  return unreported.filter(
    (node) => outsidersAhead.includes(node) || (!newestByOutsider.has(node) && (areMostMissing || hasRole(node))),
  );
}
