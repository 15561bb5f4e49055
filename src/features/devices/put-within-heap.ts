import { heapCosts } from '../../cluster/access/machine/quotas.js';
import { throwRefusal } from '../../cluster/access/usage.js';
import { toClusterName } from '../../base/tenant-names.js';
import type { OperationRequest } from '../../host/operations/operation-request.js';
import { toName } from './directory/device-name.js';

/**
 * Runs the `put` of a device operation under the heap guard, which keeps one account from filling the memory of a node.
 * A new device is charged to the caller, and is rejected with `overloaded` if the guard refuses that caller. A
 * registered device can always be changed, so that it can be disabled.
 */
export async function putWithinHeap<Result extends string>(
  device: string,
  { usage, caller: { principal } }: OperationRequest,
  isRegistered: () => Promise<boolean>,
  put: () => Promise<Result>,
): Promise<Result> {
  if (usage === undefined) return put();
  if (usage.isShortOfHeap(principal.owner) && !(await isRegistered())) throwRefusal(usage.refuseByHeap(principal));
  const result = await put();
  if (result === 'added') {
    // Charge the device's record to the caller. It stays in memory after the request has ended.
    usage.left.register(principal.owner, toClusterName(principal.scope.tenant?.name, toName(device)), heapCosts.record);
  }
  return result;
}
