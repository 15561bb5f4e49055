import type { Tenant } from '../../cluster/access/tenant.ts';
import type { FeatureHost } from '../../host/feature.ts';
import type { QuotaUse } from '../../host/tenant-part.ts';
import { loadDevices } from './api/directory.ts';

/**
 * Returns the function that reports how many devices a tenant has registered, against its quota `registeredDevicesMax`.
 * The number is derived from the remaining capacity, which also decides whether a new device is refused, so the two
 * always agree.
 */
export function createExtension(host: FeatureHost): (tenant: Tenant) => Promise<QuotaUse | undefined> {
  return async ({ name, registeredDevicesMax: limit }) => {
    if (limit === undefined) return undefined;
    const remaining = await (await loadDevices(host)).findCapacity(name);
    return { quota: 'registeredDevicesMax', unit: 'count', limit, used: limit - (remaining ?? limit) };
  };
}
