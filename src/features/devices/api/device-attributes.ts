/**
 * Lets other features, such as rules, read the labels, settings and latest values of devices, and write to a device's
 * log.
 */
import { ClusterError } from '../../../base/errors.js';
import type { HostNode } from '../../../host/host-node.js';
import { eachPage } from '../../../host/operations/paging.js';
import type { DeviceInfo } from '../api.js';
import { devicesContract } from '../operations.js';
import { nameToRef } from '../directory/device-name.js';
import { loadDevices } from './directory.js';
import { ensureDirectory } from './follow-labels.js';
import type { OrderedValues } from './machine/report-order.js';

export { isSmall, type LastValue, mergeActivity, propertiesMax, toLastValue } from '../directory/activity.js';
export { findOwnRow } from '../tenant-calls.js';
export { findCapturedName, findStateName, stateTopic } from '../directory/device-name.js';
export { findGoodValues } from '../directory/good-values.js';

/** Like `node.devices.get`, but rejects with `unavailable` while the device's entry may be on unreachable nodes. */
export async function readCompleteInfo(
  node: HostNode,
  name: string,
): Promise<DeviceInfo & { isWantedUnknown: boolean }> {
  // `mayLackEntry` is true if the node that owns the record has started without its earlier records. That matters only
  // while nodes are lost. `isWantedUnknown` is true if that node has not loaded the desired values yet.
  const info = await (await loadDevices(node)).getWithDoubts(name);
  if (!info.mayLackEntry || node.cluster.partition.lostCount === 0) return info;
  throw new ClusterError('unavailable', 'the entry of the device may be on nodes that are out of reach');
}

/**
 * Yields pages of the devices that match selectors such as `site=north`. Starts the directory only if no node runs it.
 */
export async function* eachSelected(
  node: HostNode,
  scope: readonly string[],
  limit: number,
): AsyncGenerator<readonly DeviceInfo[]> {
  await ensureDirectory(node);
  const client = node.rpc.client(devicesContract);
  for await (const { devices } of eachPage((after) => client.list({ scope, after, limit }))) yield devices;
}

/** False while no node runs the directory. */
export function hasDirectory({ rpc }: HostNode): boolean {
  return rpc.instances(devicesContract).length > 0;
}

/** Like `node.devices.read`, but does not start the directory on this node. */
export function readLatest({ rpc }: HostNode, device: string): Promise<OrderedValues> {
  return rpc.client(devicesContract).read({ device, withOrders: true });
}

/** Writes the failure of a rule to the log of a device. */
export async function logRuleFailure(node: HostNode, name: string, text: string): Promise<void> {
  if (hasDirectory(node)) (await loadDevices(node)).host.log(nameToRef(name), 'rule', text);
}
