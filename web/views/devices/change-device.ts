import type { DeviceEntry, DeviceInfo } from '../../../src/features/devices/api.ts';
import { address } from '../../data/addresses.ts';
import { get, post } from '../../data/api.ts';

/** Whether the cluster knows the device: it was registered, has connected, or has queued commands. */
export function isKnownDevice({ registered, state, node, kept: queuedCommands }: DeviceInfo): boolean {
  return registered || state !== 'unknown' || node !== undefined || queuedCommands !== undefined;
}

/**
 * Updates the entry of a device, which is its stored record of labels, settings and secrets. Rejects if the device has
 * been deleted in the meantime, because `devices/put` would recreate it.
 */
export async function changeDevice(device: string, entry: DeviceEntry): Promise<void> {
  if (!isKnownDevice(await get(address('devices/get', { device })))) {
    throw new Error('The device was deleted meanwhile.');
  }
  await post('devices/put', { device, entry });
}
