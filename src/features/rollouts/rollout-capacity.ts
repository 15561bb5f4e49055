import { findTenant } from '../../base/tenant-names.js';
import { storedBytesOf } from './machine/device-rows.js';

/** The devices that rollouts can have together, because the leader and the registry keep them in memory. */
export const rolloutLimits = { ofOperator: 200_000, ofTenant: 20_000, ofAllTenants: 100_000 } as const;

/** A long name counts as several devices. */
export function weightOf(device: string): number {
  return Math.ceil(storedBytesOf(device) / 100);
}

/** The weight that the rollout of this name may add. */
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
