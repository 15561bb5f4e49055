import { heapCosts } from '../../cluster/access/machine/quotas.ts';
import { throwRefusal } from '../../cluster/access/usage.ts';
import { toClusterName } from '../../base/tenant-names.ts';
import type { OperationRequest } from '../../host/operations/operation-request.ts';
import { toName } from './directory/device-name.ts';

/**
 * Runs `put`, which adds or changes a device, and keeps one account from filling the heap of the node with new devices.
 *
 * `usage` tracks how much memory each account has caused. While the heap is too full to accept more from the caller, a
 * new device is rejected with `overloaded`. A registered device can always be changed, because it must remain possible
 * to disable it.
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
    // The device's record stays in memory after the request has ended, so it keeps counting toward the caller's usage.
    usage.leftoverDevices.register(
      principal.owner,
      toClusterName(principal.scope.tenant?.name, toName(device)),
      heapCosts.record,
    );
  }
  return result;
}
