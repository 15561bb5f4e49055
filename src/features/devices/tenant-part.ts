import { findTenant } from '../../base/tenant-names.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { devicesItemType, type TenantPart, type TenantSearch } from '../../host/tenant-part.ts';
import { reportUnowned } from '../../state/placement/api/role-remains.ts';
import { hasStoredRole } from '../../state/placement/api/stored-roles.ts';
import { devicesRef, loadDevices } from './api/directory.ts';
import { noRecord } from './directory/device-record.ts';
import { roleName } from './directory/idle-records.ts';
import type { NodeDevices } from './directory/node-devices.ts';

/**
 * Returns the function that finds the device data of tenants, so that it can be counted, and deleted when a tenant is
 * removed. Every node runs it.
 *
 * The data consists of the records of devices, with their secrets, values and queued commands, and of the desired
 * values that are set for whole products and labels. Each item is reported to `search` with a function that deletes it.
 */
export function createExtension(host: FeatureHost): TenantPart {
  return async (search) => {
    // Do not start the device directory on a node that does not run it and has none of its records on disk.
    const hasRecordsOnDisk = host.storage !== undefined && hasStoredRole(host.storage.state, roleName);
    if (!hasRecordsOnDisk && host.find(devicesRef) === undefined) return;
    const devices = await loadDevices(host);
    // The records are divided into slots, and each node searches the slots that it owns. Nobody searches a slot that
    // has no owner at the moment, so the search is then marked as incomplete.
    reportUnowned(host, search, devices.records.role);
    await searchRecords(host, devices, search);
    for (const tenant of search.tenants) {
      // Every node finds the same desired values, so they are reported as shared and not as items of this node.
      for (const { target } of await devices.wanted(undefined, tenant)) {
        search.reportShared('wanted values of products and labels', findTenant(target), () => devices.unwant(target));
      }
    }
  };
}

/**
 * Reports the device records in the slots of this node. It scans the records, because `devices.list` omits one that has
 * nothing but commands.
 *
 * A removed device leaves an empty record as a tombstone, so that no stale replica brings it back. Tombstones are not
 * reported.
 */
async function searchRecords({ parts }: FeatureHost, devices: NodeDevices, search: TenantSearch): Promise<void> {
  const { records } = devices;
  const remove = async (name: string): Promise<void> => {
    if (await devices.remove(name)) return;
    // `devices.remove` found no such device, although the record has data. So write the tombstone here. `removed` is
    // the time of the removal in microseconds.
    const tombstone = { ...noRecord, removed: Math.floor(parts.clock.wallMs()) * 1000 };
    await records.write([{ name, before: records.read(name), after: tombstone }]);
  };
  const hasStateOrOutcomes = (name: string): boolean => {
    const { claim: onlineState, ended: commandOutcomes = [] } = records.read(name);
    return onlineState !== undefined || commandOutcomes.length > 0;
  };
  for (const slot of Array.from(records.role.owned())) {
    await records.walk(slot, (name, { hasEntry: isRegistered, hasQueuedCommands }) => {
      const tenant = findTenant(name);
      if (search.includes(tenant) && (isRegistered || hasQueuedCommands || hasStateOrOutcomes(name))) {
        search.reportLocal(devicesItemType, tenant, () => remove(name));
      }
    });
  }
}
