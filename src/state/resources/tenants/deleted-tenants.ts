/**
 * Keeps a new customer from inheriting the data of a deleted tenant with the same name. *Deleting* a tenant's document
 * leaves its data in place, whereas `scalebus tenant remove` erases it. So a deletion writes a *marker* key to the
 * registry. While the marker exists, `apply` refuses that name unless no data is left.
 */
import { ClusterError } from '../../../base/errors.ts';
import { listNames } from '../../../host/node-health.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import type { RegistryWrite } from '../../registry/api/registry-backend.ts';
import { registry } from '../../registry/feature.ts';
import type { ResourceChange } from '../api.ts';
import type { IsErased } from '../resource-log.ts';
import { kindOf, type ResourceSet, type StoredResource } from '../stored-resource.ts';
import { searchCluster } from './search-cluster.ts';
import { ownerOf } from './tenant-phases.ts';

/** Registry path with a marker for each deleted tenant, until it is applied again, restored or removed. */
const markersPath = '/scalebus/deleted-tenants';
/** Timeouts of the searches in `refuseDeleted` and `warnOfData`. They are short, because a user waits for `apply`. */
const [refusalMs, warningMs] = [5000, 1000];

/** Returns the registry key that marks a tenant as deleted. */
export function tenantToMarker(tenant: string): string {
  return `${markersPath}/${tenant}`;
}

/**
 * Returns the marker writes that accompany a commit with these changes. `isErased` is true for a tenant whose removal
 * is complete, which needs no marker.
 */
export function changesToMarkers(changes: readonly ResourceChange[], isErased?: IsErased): readonly RegistryWrite[] {
  return changes.flatMap(({ id, action }): readonly RegistryWrite[] => {
    const tenant = kindOf(id) === 'tenant' ? ownerOf(id) : undefined;
    if (tenant === undefined || action === 'changed') return [];
    const path = tenantToMarker(tenant);
    return [
      action === 'deleted' && isErased?.(id) !== true ? { type: 'put', path, value: '' } : { type: 'delete', path },
    ];
  });
}

/** Returns the names of the tenants that these documents add. */
export function findNewTenants(applied: readonly StoredResource[], stored: ResourceSet): readonly string[] {
  return applied.flatMap(({ id }) => (kindOf(id) === 'tenant' && !stored.has(id) ? (ownerOf(id) ?? []) : []));
}

/**
 * Rejects with `conflict` if one of these new tenants has a marker, unless all nodes confirm that there is no data
 * under its name.
 */
export async function refuseDeleted(host: FeatureHost, added: readonly string[]): Promise<void> {
  if (added.length === 0) return;
  const marked = new Set(await host.api(registry).children(markersPath));
  const tenants = added.filter((name) => marked.has(name));
  if (tenants.length === 0) return;
  // `obstacles` are reasons why the search may have missed data, such as an offline node.
  const { counts, obstacles } = await searchCluster(host, { tenants }, refusalMs);
  const [name, ...others] = obstacles.length > 0 ? tenants : tenants.filter((one) => counts.has(one));
  if (name === undefined) return;
  const itemCounts = counts.get(name);
  const reason =
    itemCounts === undefined ? `may have data (${obstacles[0]})` : `has data (${listNames(Object.keys(itemCounts))})`;
  const remedy = `run scalebus tenant restore ${name} if it is the same customer, or else delete the data with scalebus tenant remove ${name}`;
  const more = others.length === 0 ? '' : `; do the same for ${listNames(others)}`;
  throw new ClusterError('conflict', `the deleted tenant ${name} ${reason}: ${remedy}${more}`, { ran: false });
}

/**
 * Logs a warning if there is data under the name of a new tenant. The data normally belongs to the same customer, whose
 * tenant was restored. But a marker can be missing, as in a new registry, so it may be another customer's.
 */
export async function warnOfData(host: FeatureHost, tenants: readonly string[]): Promise<void> {
  if (tenants.length === 0) return;
  for (const [tenant, itemCounts] of (await searchCluster(host, { tenants }, warningMs)).counts) {
    const message =
      'the name of a new tenant has data, which the tenant now gets; that is right after scalebus tenant restore; if it is of another customer, run scalebus tenant remove and apply it again';
    host.parts.logger.warn(message, { tenant, has: listNames(Object.keys(itemCounts)) });
  }
}
