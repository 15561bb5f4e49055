import type { HostNode } from '../../../host/host-node.ts';
import { findName } from '../directory/device-name.ts';
import { Holders } from '../directory/holders.ts';
import type { DeviceRef } from './device.ts';

/**
 * Returns, for each device, the wall time at which it was removed from the directory, if that was in the last seven
 * days and it has not come back. Does not start the directory, and finds nothing while no node runs it. Rejects like a
 * service call.
 */
export async function findRemovals(
  node: HostNode,
  devices: readonly DeviceRef[],
): Promise<readonly (number | undefined)[]> {
  const names = devices.map(({ product, id }) => findName({ product, id }));
  // `Holders` is the RPC client for the nodes that run the directory.
  const times = new Map(await new Holders(node).removals(names.filter((name) => name !== undefined)));
  return names.map((name) => times.get(name ?? ''));
}
