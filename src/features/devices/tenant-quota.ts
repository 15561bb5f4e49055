import type { Tenant } from '../../cluster/access/tenant.js';
import type { FeatureHost } from '../../host/feature.js';
import type { QuotaUse } from '../../host/tenant-part.js';
import { loadDevices } from './api/directory.js';

/**
 * Reports how much of its `registeredDevicesMax` a tenant uses. The same count decides whether a new device is refused.
 */
export function extend(host: FeatureHost): (tenant: Tenant) => Promise<QuotaUse | undefined> {
  return async ({ name, registeredDevicesMax: limit }) => {
    if (limit === undefined) return undefined;
    const capacity = await (await loadDevices(host)).findCapacity(name);
    return { quota: 'registeredDevicesMax', unit: 'count', limit, used: limit - (capacity ?? limit) };
  };
}
