/**
 * Lets other features, such as rules, read the labels, settings and latest values of devices, and write to a device's
 * log.
 */
import { ClusterError } from '../../../base/errors.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { eachPage } from '../../../host/operations/paging.ts';
import type { DeviceInfo } from '../api.ts';
import { devicesContract } from '../operations.ts';
import { nameToRef } from '../directory/device-name.ts';
import { loadDevices } from './directory.ts';
import { ensureDirectory } from './follow-labels.ts';
import type { OrderedValues } from './machine/report-order.ts';

export { isSmall, type LastValue, mergeActivity, propertiesMax, toLastValue } from '../directory/activity.ts';
export { findOwnRow } from '../tenant-calls.ts';
export { findCapturedName, findStateName, stateTopic } from '../directory/device-name.ts';
export { findGoodValues } from '../directory/good-values.ts';

/**
 * Like `node.devices.get`, but never presents a registered device as one without labels and settings. If the device's
 * directory entry may exist only on unreachable nodes, it rejects with `unavailable`. In the result, `isWantedUnknown`
 * is true if the desired values have not been loaded yet.
 */
export async function readCompleteInfo(
  node: HostNode,
  name: string,
): Promise<DeviceInfo & { isWantedUnknown: boolean }> {
  // `mayLackEntry` means that no entry was found, but the node that now owns the device's record has started without
  // the earlier records. If some nodes are unreachable, they may still have the entry.
  const info = await (await loadDevices(node)).getWithUncertainty(name);
  if (!info.mayLackEntry || node.cluster.partition.lostCount === 0) return info;
  throw new ClusterError('unavailable', 'the entry of the device may be on nodes that are out of reach');
}

/**
 * Yields the devices that match the selectors in `scope`, such as `site=north`, in pages of `limit` devices. Starts the
 * device directory if no node runs it.
 */
export async function* eachPageOfDevices(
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
