import { findTenant } from '../../base/tenant-names.ts';
import { storedBytesOf } from './machine/device-rows.ts';

/**
 * Maximum number of devices in all firmware rollouts of the operator (who runs the cluster), of one tenant, and of all
 * tenants together. The limits exist because the leader and the registry hold the state of each device in memory.
 */
export const rolloutLimits = { ofOperator: 200_000, ofTenant: 20_000, ofAllTenants: 100_000 } as const;

/**
 * The weight of a device, which is how much it counts against `rolloutLimits`: one for each 100 bytes of its name,
 * rounded up.
 */
export function weightOf(device: string): number {
  return Math.ceil(storedBytesOf(device) / 100);
}

/** Returns the weight that the rollout with this name may still add. */
export function countCapacity(
  name: string,
  rollouts: Iterable<{ readonly weight: number; readonly settings: { readonly name: string } }>,
): number {
  const tenant = findTenant(name);
  let [ownerWeight, allTenantsWeight] = [0, 0];
  for (const { weight, settings } of rollouts) {
    const owner = findTenant(settings.name);
    if (owner === tenant) ownerWeight += weight;
    if (owner !== undefined) allTenantsWeight += weight;
  }
  const { ofOperator, ofTenant, ofAllTenants } = rolloutLimits;
  return tenant === undefined
    ? ofOperator - ownerWeight
    : Math.min(ofTenant - ownerWeight, ofAllTenants - allTenantsWeight);
}
