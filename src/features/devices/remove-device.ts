import { must } from '../../base/assert.ts';
import type { FeatureHost } from '../../host/feature.ts';
import type { DeviceName } from './api.ts';
import { removeOptions } from './api/device-options.ts';
import { loadDevices } from './api/directory.ts';
import { type RecordedHistory, recordedHistory } from './api/recorded-history.ts';
import { toName } from './directory/device-name.ts';

/** Implements `devices.remove`. */
export async function removeDevice(host: FeatureHost, device: DeviceName, options?: object): Promise<boolean> {
  const directory = await loadDevices(host);
  const name = toName(device);
  const { history: withHistory } = removeOptions.read('devices.remove', options);
  // The store of the device's past readings, events and alarms.
  const history = withHistory ? await loadHistory(host) : undefined;
  // Remove the history first: if that fails, the device still exists, and the caller can retry. The device can still
  // report until it is removed, so remove the history again afterwards.
  await history?.remove(name);
  const wasKnown = await directory.remove(name);
  await history?.remove(name);
  return wasKnown;
}

/** Loads the extension that the feature `history` provides, on first use. */
export async function loadHistory(host: FeatureHost): Promise<RecordedHistory> {
  return must((await host.loadExtensions(recordedHistory))[0], 'the feature history');
}
