import type { ExtensionPoint, FeatureRef } from '../../../host/feature.js';
import type { HostNode } from '../../../host/host-node.js';
import { hostOf } from '../../../host/host-of.js';
import { checkUsable } from '../../../host/running-node.js';
import type { Devices, ReadDeviceHistory } from '../api.js';
import type { NodeDevices, WantedParts } from '../directory/node-devices.js';
import type { RunningWanted } from '../wanted/wanted-gate.js';
import { Revocations } from '../../../cluster/access/revocations.js';

/** The directory of a running node. */
export interface RunningDevices {
  readonly directory: NodeDevices;
  stop(): Promise<void>;
}

/** See `FeatureRef`. */
export const devicesRef: FeatureRef<RunningDevices, Devices> = { name: 'devices' };

/** Its value reads the history of devices from the database that the named bridge writes. */
export const bridgeHistory: ExtensionPoint<(bridge: string) => ReadDeviceHistory> = { name: 'history of devices' };

/** Its value starts desired state. So a cluster that wants nothing never loads that code. */
export const wantedCode: ExtensionPoint<(parts: WantedParts) => RunningWanted> = { name: 'wanted state' };

/** What programs get as `node.devices`. */
export function devicesOf(node: HostNode): Devices {
  return hostOf(node).api(devicesRef);
}

/** Tells the logins of a node that a device has a new secret, is disabled or was removed. Names are `product/id`. */
export function deviceRevocationsOf(node: HostNode): Revocations {
  return hostOf(node).keep('revocations of devices', () => new Revocations());
}

/** Counts, for each name, the calls of `node.devices.put` that are giving secrets now. */
export function secretPutsOf(node: HostNode): Map<string, number> {
  return hostOf(node).keep('puts of secrets', () => new Map<string, number>());
}

/** Says whether a login is code of the program. */
export function isHook(node: HostNode, login: unknown): boolean {
  return typeof login === 'function' && login !== devicesOf(node).authenticate;
}

/** Starts the directory of a node, which also has what only gateways use. */
export async function loadDevices(node: HostNode): Promise<NodeDevices> {
  const host = hostOf(node);
  if (host.find(devicesRef) === undefined || host.state === 'stopped') checkUsable(host);
  return (await host.use(devicesRef)).directory;
}
