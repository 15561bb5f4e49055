/**
 * Helpers for the lifecycle of tenants. The stored `tenant` resource has a `phase`, which is `suspended`, `removing`,
 * or undefined for an active tenant. Commands set the phase, and it is not part of the YAML.
 */
import { ClusterError } from '../../../base/errors.ts';
import { optionError } from '../../../base/option-checks.ts';
import { tenantName } from '../../../base/tenant-names.ts';
import type { ResourceChange } from '../api.ts';
import { kindOf, type ResourceSet, type StoredResource, tenantOf } from '../stored-resource.ts';

/** Returns the tenant that a resource defines or belongs to. */
export function ownerOf(id: string): string | undefined {
  return kindOf(id) === 'tenant' ? id.slice('tenant/'.length) : tenantOf(id);
}

/** Returns the resources without the given tenant and the resources that it owns. */
export function withoutTenant(resources: ResourceSet, tenant: string): Map<string, StoredResource> {
  return new Map([...resources].filter(([id]) => ownerOf(id) !== tenant));
}

/**
 * Returns those of the `applied` resources that are suspended tenants, with their stored phase, so that an `apply` does
 * not resume them. Throws `conflict` if one of the `applied` is, or belongs to, a tenant that is being removed.
 */
export function preservePhases(applied: readonly StoredResource[], stored: ResourceSet): readonly StoredResource[] {
  refuseRemoving(applied, stored);
  return applied.flatMap((resource) => {
    const phase = stored.get(resource.id)?.phase;
    return phase === undefined ? [] : { ...resource, phase };
  });
}

/** Throws `conflict` if one of these resources is, or belongs to, a tenant that is being removed. */
export function refuseRemoving(changed: readonly Pick<ResourceChange, 'id'>[], stored: ResourceSet): void {
  for (const { id } of changed) {
    const tenant = ownerOf(id);
    if (tenant === undefined || stored.get(`tenant/${tenant}`)?.phase !== 'removing') continue;
    const text = `the data of tenant ${tenant} is being removed: wait until scalebus tenant info ${tenant} finds none`;
    throw new ClusterError('conflict', text, { ran: false });
  }
}

/** Throws `invalid-options` unless `name` is a valid tenant name. */
export function checkName(name: unknown): asserts name is string {
  if (typeof name !== 'string' || !tenantName.pattern.test(name)) {
    throw optionError('name', `give ${tenantName.expected}`, name);
  }
}

/** Creates the error for an unknown tenant. */
export function createUnknownTenantError(name: string): ClusterError {
  return new ClusterError('not-found', `there is no tenant ${name}: see scalebus tenant ls`);
}
