import { throwRefusal } from '../../cluster/access/usage.js';
import type { OperationRequest } from '../../host/operations/operation-request.js';

/** The heap of a registered device. Its entry lies outside of the heap. */
const registeredBytes = 1024;

/** Counts a new device for the heap guard, or rejects with `overloaded`. A registered one can always be changed, so that it can be disabled. */
export async function putWithinHeap<Result extends string>(
  device: string,
  { usage, caller: { principal } }: OperationRequest,
  isRegistered: () => Promise<boolean>,
  put: () => Promise<Result>,
): Promise<Result> {
  if (usage === undefined) return put();
  if (usage.isShortOfHeap(principal.owner) && !(await isRegistered())) throwRefusal(usage.refuseByHeap(principal));
  const result = await put();
  if (result !== 'added') return result;
  const holding = usage.open(principal);
  holding.leave(`${principal.owner} ${device}`, registeredBytes);
  holding.close();
  return result;
}
