/**
 * The entry points through which other code reaches the device directory of a node without importing its
 * implementation. The directory knows the entry, state and latest values of every device, and a node starts it only on
 * first use.
 */
import type { ExtensionPoint, FeatureRef } from '../../../host/feature.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { hostOf } from '../../../host/host-of.ts';
import { checkUsable } from '../../../host/running-node.ts';
import type { Devices, ReadDeviceHistory } from '../api.ts';
import type { DeviceSessions } from './device-session.ts';
import type { DesiredStateCode, NodeDevices } from '../directory/node-devices.ts';
import { Revocations } from '../../../cluster/access/revocations.ts';

/** The directory of a running node. */
export interface RunningDevices {
  readonly directory: NodeDevices;
  stop(): Promise<void>;
}

/** The reference to the feature `devices`. */
export const devicesRef: FeatureRef<RunningDevices, Devices> = { name: 'devices' };

/** Extension point for reading the history of devices from the database that the named bridge writes. */
export const bridgeHistory: ExtensionPoint<(bridge: string) => ReadDeviceHistory> = { name: 'history of devices' };

/** Extension point that starts desired state, so that a cluster without desired values never loads that code. */
export const desiredStateExtension: ExtensionPoint<DesiredStateCode> = { name: 'wanted state' };

/** Extension point with `devices.connect`, so that only a node that calls it loads the session layer. */
export const connectExtension: ExtensionPoint<DeviceSessions['connect']> = { name: 'device sessions' };

/** The API that programs get as `node.devices`. */
export function devicesOf(node: HostNode): Devices {
  return hostOf(node).api(devicesRef);
}

/** Notifies the logins of a node that a device has a new secret, is disabled or was removed. Names are `product/id`. */
export function deviceRevocationsOf(node: HostNode): Revocations {
  return hostOf(node).keep('revocations of devices', () => new Revocations());
}

/** Number of running calls of `node.devices.put` that set secrets, by device name. */
export function secretPutsOf(node: HostNode): Map<string, number> {
  return hostOf(node).keep('puts of secrets', () => new Map<string, number>());
}

/** Whether a login is a function of the program, rather than a built-in one. */
export function isHook(node: HostNode, login: unknown): boolean {
  return typeof login === 'function' && login !== devicesOf(node).authenticate;
}

/**
 * Starts the directory of a node if necessary, and returns it. Unlike `devicesOf`, the result includes the internal
 * parts that gateways use.
 */
export async function loadDevices(node: HostNode): Promise<NodeDevices> {
  const host = hostOf(node);
  if (host.find(devicesRef) === undefined || host.state === 'stopped') checkUsable(host);
  return (await host.use(devicesRef)).directory;
}
