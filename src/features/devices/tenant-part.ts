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
    // The directory's records are divided into slots, which are assigned to nodes under a placement role.
    const isStored = host.storage !== undefined && hasStoredRole(host.storage.state, roleName);
    if (!isStored && host.find(devicesRef) === undefined) return;
    const devices = await loadDevices(host);
    // Marks the search as incomplete if a slot has no owner, because then no node searches it.
    reportUnowned(host, search, devices.records.role);
    await searchRecords(host, devices, search);
    for (const tenant of search.tenants) {
      // `wanted` lists the desired values, and `unwant` removes them. Every node sees them, so they count as shared.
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
    // The record has no device to remove, so write the tombstone directly. Its version is the time in microseconds.
    const after = { ...noRecord, removed: Math.floor(parts.clock.wallMs()) * 1000 };
    await records.write([{ name, before: records.read(name), after }]);
  };
  const hasContent = (name: string): boolean => {
    // `claim` is the online state of the device, and `ended` has the outcomes of its queued commands.
    const { claim, ended = [] } = records.read(name);
    return claim !== undefined || ended.length > 0;
  };
  for (const slot of Array.from(records.role.owned())) {
    await records.walk(slot, (name, { hasEntry, hasKept }) => {
      const tenant = findTenant(name);
      // `hasKept` means that commands are queued for the device.
      if (search.includes(tenant) && (hasEntry || hasKept || hasContent(name))) {
        search.own(devicesItemType, tenant, () => remove(name));
      }
    });
  }
}
