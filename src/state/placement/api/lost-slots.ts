/**
 * Shows what data `scalebus lose`, which declares nodes permanently lost, would cost. The keys of a strict (strongly
 * consistent) role, such as one type of objects, are grouped into slots, and the registry lists the in-sync replicas of
 * each slot under `claimsPath/ROLE/slots/N`. Entries older than the role's `ended` key are void.
 */
import type { Registry } from '../../registry/api.js';
import { claimsPath, jsonToClaim } from '../claim-json.js';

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
    const replicas = jsonToClaim(value)?.holders ?? [];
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
