/**
 * Helps features find and delete what a tenant has left in placement. A *role* is one kind of keys, such as the state
 * of one rule, and its keys are grouped into *slots* with one owner node each. A strict role also has *claims* in the
 * registry, which name the owner of each slot.
 */
import { ClusterError } from '../../../base/errors.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import type { TenantSearch } from '../../../host/tenant-part.ts';
import { registry } from '../../registry/feature.ts';
import type { PlacedRole } from '../api.ts';
import { claimsPath } from '../claim-json.ts';
import { placement } from '../feature.ts';
import { StoredFormat } from '../stored/stored-format.ts';
import { headTableOf, listRoleTables } from './stored-roles.ts';

/**
 * Reports to a search for tenant data the roles that belong to a tenant as a whole: their records on this node, and
 * their keys in the registry. `what` describes them in the result. `tenantOf` returns the tenant of a role, if it has
 * one.
 */
export async function searchRoles(
  host: FeatureHost,
  search: TenantSearch,
  what: string,
  tenantOf: (role: string) => string | undefined,
): Promise<void> {
  const headTablePrefix = headTableOf('');
  const stored = listTables(host).flatMap((table) =>
    table.startsWith(headTablePrefix) ? table.slice(headTablePrefix.length) : [],
  );
  for (const role of new Set([...stored, ...listJoined(host)])) {
    // Reports one finding with its description, its tenant, and a function that deletes it.
    search.reportShared(what, tenantOf(role), () => eraseStored(host, role));
  }
  const registryApi = host.api(registry);
  for (const name of await registryApi.children(claimsPath)) {
    search.reportShared(`claims for ${what}`, tenantOf(name.replaceAll('%2F', '/')), async () => {
      for (const { path } of (await registryApi.list(`${claimsPath}/${name}`)).entries) await registryApi.delete(path);
    });
  }
}

/** Iterates over the records of a role in the data directory, including replicas. It does not start placement. */
export function* readStoredRecords({ storage }: FeatureHost, role: string): Generator<readonly [string, Uint8Array]> {
  if (storage === undefined) return;
  const { state } = storage;
  const format = new StoredFormat(role);
  for (const table of Array.from(state.tables())) {
    // The record tables of a role are named `placement/<slot>.<digit>/<role>`.
    if (/^placement\/\d+\.\d\/(.*)$/s.exec(table)?.[1] !== role) continue;
    for (const [key, bytes] of state.table(table).entries()) {
      // A value that is the same in every slot is stored only once, in a separate table.
      const value = format.isShared(bytes)
        ? state.table(format.sharedTable).get(key)
        : format.readRecord(bytes, undefined).value;
      // The role drops a record whose shared value is missing.
      if (value !== undefined) yield [key, value];
    }
  }
}

/**
 * Marks a search as incomplete if a slot of the role has no owner. Each node searches the slots that it owns, so no
 * node searches that one. Owners are looked up by key, so this tries keys until it has found one for each slot.
 */
export function reportUnowned(
  host: FeatureHost,
  search: TenantSearch,
  role: Pick<PlacedRole, 'name' | 'slots' | 'slotOf'>,
): void {
  const running = host.find(placement)?.placement;
  const seen = new Set<number>();
  for (let key = 0; seen.size < role.slots; key += 1) {
    const slot = role.slotOf(`${key}`);
    if (seen.has(slot)) continue;
    seen.add(slot);
    if (running?.findOwner?.(role.name, `${key}`) === undefined) {
      search.markIncomplete(`slots of ${role.name} have no owner`);
      return;
    }
  }
}

function listTables({ storage }: FeatureHost): readonly string[] {
  return [...(storage?.state.tables() ?? [])];
}

function listJoined(host: FeatureHost): readonly string[] {
  return (host.find(placement)?.placement.info() ?? []).map(({ role }) => role);
}

/** Deletes the stored records of a role, on a node that was down when the role ended. */
async function eraseStored(host: FeatureHost, role: string): Promise<void> {
  await host.find(placement)?.eraseReplicas(role);
  if (listJoined(host).includes(role)) throw new ClusterError('in-use', `${role} has not ended yet`);
  const state = host.storage?.state;
  if (state === undefined) return;
  for (const name of listRoleTables(state, role)) {
    const table = state.table(name);
    for (const key of Array.from(table.entries(), ([one]) => one)) {
      await state.ready();
      table.delete(key);
    }
  }
  await state.stored();
}
