/**
 * Shows what data would be lost by `scalebus lose`, which declares nodes permanently lost. A *role* is one kind of
 * keys, such as the objects of one type, and its keys are grouped into *slots*. For a strict (strongly consistent)
 * role, the registry has a *claim* for each slot under `claimsPath/ROLE/slots/N`, which lists the nodes that are its
 * in-sync replicas. Writing the key `claimsPath/ROLE/ended` voids all earlier claims of the role.
 */
import type { Registry } from '../../registry/api.ts';
import { claimsPath, jsonToClaim } from '../claim-json.ts';
import { listAwaitable } from '../machine/strict-ledger.ts';

/** The strict slots of one role whose replicas are all on the given nodes. */
export interface LostSlots {
  readonly role: string;
  readonly slots: readonly number[];
}

/**
 * Finds the strict slots that lose confirmed changes if these nodes never return. `nodes` must include those that are
 * already declared lost. Such a slot continues with what other nodes have left of it, which may be nothing. Rejects
 * like `Registry.list`.
 */
export async function findLostSlots(
  registry: Pick<Registry, 'list'>,
  nodes: ReadonlySet<string>,
): Promise<readonly LostSlots[]> {
  const { entries } = await registry.list(claimsPath);
  const revisionByPath = new Map(entries.map(({ path, revision }) => [path, revision]));
  const roles = new Map<string, number[]>();
  for (const { path, value, revision } of entries) {
    const [role = '', kind, slot] = path.slice(claimsPath.length + 1).split('/');
    if (kind !== 'slots' || revision < (revisionByPath.get(`${claimsPath}/${role}/ended`) ?? 0)) continue;
    const replicas = listAwaitable(jsonToClaim(value));
    if (replicas.length === 0 || !replicas.every((node) => nodes.has(node))) continue;
    const slots = roles.get(role) ?? [];
    slots.push(Number(slot));
    roles.set(role, slots);
  }
  return Array.from(roles, ([role, slots]) => ({
    role: decodeURIComponent(role),
    slots: slots.toSorted((left, right) => left - right),
  }));
}
