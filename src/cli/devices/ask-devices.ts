import type { MethodInput, MethodOutput } from '../../cluster/rpc/rpc-manager.js';
import { ClusterError } from '../../core/errors.js';
import { devicesContract, type DevicesMethods } from '../../runtime/devices/devices-contract.js';
import type { GuestWork } from '../guest-commands.js';

/** Rejects with `not-found` if no node has the directory. */
export async function checkDirectory({ guest }: GuestWork): Promise<void> {
  if ((await guest.instances(devicesContract.name)).length > 0) return;
  throw new ClusterError('not-found', 'no node keeps devices: start one with --mqtt or with a listener');
}

/** Calls the device directory. */
export function askDevices<Name extends keyof DevicesMethods>(
  work: GuestWork,
  method: Name,
  input: MethodInput<DevicesMethods[Name]>,
): Promise<MethodOutput<DevicesMethods[Name]>>;
export function askDevices({ guest, timeoutMs }: GuestWork, method: string, input: unknown): Promise<unknown> {
  return guest.invoke(devicesContract.name, method, input, { timeoutMs });
}

/** Reads a stream of the device directory. */
export function followDevices<Name extends 'watch' | 'commandAll'>(
  work: GuestWork,
  method: Name,
  input: MethodInput<DevicesMethods[Name]>,
): AsyncIterable<MethodOutput<DevicesMethods[Name]>>;
export function followDevices({ guest }: GuestWork, method: string, input: unknown): AsyncIterable<unknown> {
  return guest.invokeStream(devicesContract.name, method, input);
}
