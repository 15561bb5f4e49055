import type { DeviceEntry, DeviceInfo } from '../../../src/features/devices/api.js';
import { address } from '../../data/addresses.js';
import { get, post } from '../../data/api.js';

/** Says whether somebody has added the device, or it has connected. */
export function isKnownDevice({ registered, state, node, kept }: DeviceInfo): boolean {
  return registered || state !== 'unknown' || node !== undefined || kept !== undefined;
}

/** Changes the entry of a device. It rejects if the device was deleted since the page has shown it, because `put` would add it again. */
export async function changeDevice(device: string, entry: DeviceEntry): Promise<void> {
  if (!isKnownDevice(await get(address('devices/get', { device })))) {
    throw new Error('The device was deleted meanwhile.');
  }
  await post('devices/put', { device, entry });
}
