/**
 * Routes device requests during a rolling upgrade. Nodes up to release 23bcc59 support neither desired state nor the
 * deletion of a device's history. Newer nodes announce both with tags on their service instance. The `find…` functions
 * return the nodes that may serve a request, or `undefined` if any node may.
 */
import type { ServiceInstance } from '../../cluster/rpc/api.ts';
import { ClusterError, readField } from '../../base/errors.ts';
import { byTag, findCapable } from '../../host/capabilities.ts';

/** The tag of a service whose node can delete the history of a device. */
export const historyTag = 'removes-history';

/** The tag of a service whose node supports desired state. */
export const desiredStateTag = 'wanted-state';

/**
 * Selects the nodes for a method that takes a filter. A filter by desired state (`wanted`) needs a node that supports
 * it.
 */
export async function findForFilter(
  input: unknown,
  instances: () => Promise<readonly ServiceInstance[]>,
): Promise<readonly string[] | undefined> {
  return readField(input, 'wanted') === undefined ? undefined : findWithDesiredState(await instances());
}

/** The nodes that support desired state, or `undefined` if all do. Throws `incompatible` if none does. */
export function findWithDesiredState(instances: readonly ServiceInstance[]): readonly string[] | undefined {
  const capable = findCapable(instances, byTag(desiredStateTag));
  if (capable.length === instances.length) return undefined;
  if (capable.length > 0) return capable;
  throw new ClusterError('incompatible', 'no node that keeps devices knows desired state: upgrade the nodes first');
}

/**
 * The nodes that can serve a `remove` with `history`. An older node would remove the device and silently keep its
 * history.
 */
export async function findHistoryRemovers(
  input: unknown,
  instances: () => Promise<readonly ServiceInstance[]>,
): Promise<readonly string[] | undefined> {
  if (readField(input, 'history') !== true) return undefined;
  const capable = findCapable(await instances(), byTag(historyTag));
  if (capable.length > 0) return capable;
  throw new ClusterError('incompatible', 'no node that keeps devices can delete a history: upgrade the nodes first');
}
