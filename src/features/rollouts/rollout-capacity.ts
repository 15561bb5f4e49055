import { findTenant } from '../../base/tenant-names.js';
import { storedBytesOf } from './machine/device-rows.js';

/**
 * Maximum number of devices in all rollouts of an owner. The limit exists because the leader and the registry hold the
 * rows in memory.
 */
export const rolloutLimits = { ofOperator: 200_000, ofTenant: 20_000, ofAllTenants: 100_000 } as const;

/** How much a device counts against `rolloutLimits`: one for each 100 bytes of its name, rounded up. */
export function weightOf(device: string): number {
  return Math.ceil(storedBytesOf(device) / 100);
}

/** Returns the weight that the rollout with this name may still add. */
export function countCapacity(
  name: string,
  rollouts: Iterable<{ readonly weight: number; readonly settings: { readonly name: string } }>,
): number {
  const tenant = findTenant(name);
  let [own, ofTenants] = [0, 0];
  for (const { weight, settings } of rollouts) {
    const owner = findTenant(settings.name);
    if (owner === tenant) own += weight;
    if (owner !== undefined) ofTenants += weight;
  }
  const { ofOperator, ofTenant, ofAllTenants } = rolloutLimits;
  return tenant === undefined ? ofOperator - own : Math.min(ofTenant - own, ofAllTenants - ofTenants);
}
