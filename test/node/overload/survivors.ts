import assert from 'node:assert/strict';
import { must } from '../../../src/base/assert.ts';
import { emptyBytes } from '../../../src/base/bytes.ts';
import { fetchStatus } from '../../../src/state/registry/embedded/fetch-status.ts';
import type { SimCluster } from '../../../src/testing/sim-cluster.ts';
import { createGuest } from '../../state/registry/embedded/voter-cluster.ts';
import { placementOf } from '../../../src/state/placement/feature.ts';

export const names = ['a', 'b', 'c'];

/** The node that leads the registry. */
export async function findLeader(cluster: SimCluster): Promise<string> {
  const guest = createGuest(cluster);
  const all = await cluster.settle(Promise.all(names.map((name) => fetchStatus(guest, `${name}:7700`))));
  return must(names[all.findIndex((status) => 'role' in status && status.role === 'leader')], 'a leader');
}

/** Gives the nodes a strict role. The returned function lists what the nodes other than `failed` have lost since. */
export async function watchLosses(cluster: SimCluster): Promise<(failed?: string) => string[]> {
  const joining = names.map(async (name) => {
    const node = cluster.node(name);
    const placement = await placementOf(node);
    const role = placement.join({
      name: 'watched',
      slots: 16,
      copies: 3,
      strict: true,
      handle: () => ({ answer: emptyBytes }),
    });
    return { node, role, epoch: node.epoch, session: await node.registry.session() };
  });
  const joined = await cluster.settle(Promise.all(joining));
  await cluster.pass(8000);
  const watched = joined.map((one) => ({
    ...one,
    tokens: Array.from(one.role.owned(), (slot) => [slot, one.role.tokenOf(slot)] as const),
  }));
  assert.equal(watched.flatMap(({ tokens }) => tokens).length, 16);
  return (failed) =>
    watched
      .filter(({ node }) => node.name !== failed)
      .flatMap(({ node, role, epoch, session, tokens }) => {
        const owned = new Set(role.owned());
        const kept = {
          membership:
            node.epoch === epoch &&
            names.every((name) => name === failed || node.members().some((one) => one.name === name)),
          session: session.isValid,
          slots: tokens.every(([slot, token]) => owned.has(slot) && role.tokenOf(slot) === token),
        };
        return Object.entries(kept).flatMap(([what, isKept]) => (isKept ? [] : `${what} of ${node.name}`));
      });
}
