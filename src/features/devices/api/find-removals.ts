import type { HostNode } from '../../../host/host-node.js';
import { findName } from '../directory/device-name.js';
import { Holders } from '../directory/holders.js';
import type { DeviceRef } from './device.js';

/**
 * For each device the wall time at which it was removed from the directory, if that was in the last seven days and it has not come back. It starts no
 * directory: while no node has one, it finds nothing. Rejects like a call of a service.
 */
export async function findRemovals(
  node: HostNode,
  devices: readonly DeviceRef[],
): Promise<readonly (number | undefined)[]> {
  const names = devices.map(({ product, id }) => findName({ product, id }));
  const times = new Map(await new Holders(node).removals(names.filter((name) => name !== undefined)));
  return names.map((name) => times.get(name ?? ''));
}
