import { findTenant } from '../../base/tenant-names.js';
import type { FeatureHost } from '../../host/feature.js';
import { devicesItemType, type TenantPart, type TenantSearch } from '../../host/tenant-part.js';
import { reportUnowned } from '../../state/placement/api/role-remains.js';
import { hasStoredRole } from '../../state/placement/api/stored-roles.js';
import { devicesRef, loadDevices } from './api/directory.js';
import { noRecord } from './directory/device-record.js';
import { roleName } from './directory/idle-records.js';
import type { NodeDevices } from './directory/node-devices.js';

/**
 * Finds the device data of tenants, so that it can be counted and deleted when a tenant is removed: devices with their
 * secrets, values and queued commands, and the desired values of products and labels. Each item is reported to `search`
 * with the function that deletes it.
 */
export function extend(host: FeatureHost): TenantPart {
  return async (search) => {
    const isStored = host.storage !== undefined && hasStoredRole(host.storage.state, roleName);
    if (!isStored && host.find(devicesRef) === undefined) return;
    const devices = await loadDevices(host);
    reportUnowned(host, search, devices.records.role);
    await searchRecords(host, devices, search);
    for (const tenant of search.tenants) {
      for (const { target } of await devices.wanted(undefined, tenant)) {
        search.shared('wanted values of products and labels', findTenant(target), () => devices.unwant(target));
      }
    }
  };
}

/**
 * Scans the records directly, because a record that has only commands appears in no list. A removed device leaves an
 * empty record as a tombstone, so that no stale replica brings it back.
 */
async function searchRecords({ parts }: FeatureHost, devices: NodeDevices, search: TenantSearch): Promise<void> {
  const { records } = devices;
  const remove = async (name: string): Promise<void> => {
    if (await devices.remove(name)) return;
    const after = { ...noRecord, removed: Math.floor(parts.clock.wallMs()) * 1000 };
    await records.write([{ name, before: records.read(name), after }]);
  };
  const hasContent = (name: string): boolean => {
    const { claim, ended = [] } = records.read(name);
    return claim !== undefined || ended.length > 0;
  };
  for (const slot of Array.from(records.role.owned())) {
    await records.walk(slot, (name, { hasEntry, hasKept }) => {
      const tenant = findTenant(name);
      if (search.includes(tenant) && (hasEntry || hasKept || hasContent(name))) {
        search.own(devicesItemType, tenant, () => remove(name));
      }
    });
  }
}
