import { ClusterError } from '../../core/errors.js';
import { devicesContract, type DevicesMethods } from '../../features/devices/devices-contract.js';
import type { GuestWork } from '../guest-commands.js';
import { createGuestClient, type GuestClient } from '../guest-client.js';

/** Rejects with `not-found` if no node has the directory. */
export async function checkDirectory({ guest }: GuestWork): Promise<void> {
  if ((await guest.instances(devicesContract.name)).length > 0) return;
  throw new ClusterError('not-found', 'no node keeps devices: start one with --mqtt or with a listener');
}

const client = createGuestClient(devicesContract);

/** Calls the device directory. */
export const askDevices: GuestClient<DevicesMethods>['ask'] = client.ask;

/** Reads a stream of the device directory. */
export const followDevices: GuestClient<DevicesMethods>['follow'] = client.follow;
