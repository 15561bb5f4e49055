import { withoutUndefined } from '../../base/option-checks.ts';
import { eachPage } from '../../host/operations/paging.ts';
import type { DeviceExportFilter, DevicePage, DeviceQuery, ExportedDevice, ExportedDevices } from './api.ts';
import { exportOptions } from './api/device-options.ts';
import { checkNotAborted } from './directory/cluster-commands.ts';

/**
 * Converts a page to its exported entries. Devices that were only seen are omitted, because an import would create
 * entries for them.
 */
export function pageToExport({ devices, next }: DevicePage): ExportedDevices {
  const exported = devices
    .filter(({ registered }) => registered)
    .map(({ device, parent, labels, settings, disabled }) => ({
      device,
      entry: withoutUndefined({ parent, labels, settings, disabled }),
    }));
  return withoutUndefined({ devices: exported, next });
}

/** Implements `devices.export`. */
export async function* exportEntries(
  list: (query: DeviceQuery) => Promise<DevicePage>,
  options?: DeviceExportFilter,
): AsyncGenerator<ExportedDevice> {
  const { signal, ...filter } = exportOptions.read('devices.export', options);
  checkNotAborted(signal);
  for await (const page of eachPage((after) => list({ ...filter, limit: 1000, after }))) {
    for (const device of pageToExport(page).devices) {
      checkNotAborted(signal);
      yield device;
    }
  }
}
