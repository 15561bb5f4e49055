/** Compatibility with nodes up to release 23bcc59, which do not support tenants. */
import type { RpcApi } from '../../cluster/rpc/api.ts';
import { byTag, findMissingCapability } from '../../host/capabilities.ts';
import { healthOf } from '../../host/node-health.ts';
import type { HostNode } from '../../host/host-node.ts';
import { resourceService } from './api/resource-changes.ts';
import type { ResourceMirror } from './resource-mirror.ts';
import { kindOf } from './stored-resource.ts';

/** Tag on the resource service of a node that isolates tenants. */
export const tenantsTag = 'knows-tenants';

/** Returns the nodes that would treat the names and topics of tenants as ordinary ones. */
export function findNodesWithoutTenants(rpc: Pick<RpcApi, 'instances'>): readonly string[] {
  return findMissingCapability(rpc.instances(resourceService.name), byTag(tenantsTag));
}

/**
 * Raises a warning while tenants exist alongside nodes that do not support them. `apply` refuses a tenant in that case,
 * but such a node can join later.
 */
export function reportNodesWithoutTenants(node: HostNode, mirror: ResourceMirror): void {
  let reported = '';
  let clear: (() => void) | undefined;
  const check = (): void => {
    const older = findNodesWithoutTenants(node.rpc);
    const isRisk = older.length > 0 && [...mirror.log.resources.keys()].some((id) => kindOf(id) === 'tenant');
    const names = isRisk ? older.join(', ') : '';
    if (names === reported) return;
    reported = names;
    clear?.();
    if (!isRisk) return;
    const message = `nodes of an earlier release do not keep tenants apart from their own clients: ${names}`;
    const remedy = 'upgrade or stop these nodes';
    node.parts.logger.error(`${message}; ${remedy}`);
    clear = healthOf(node).raise({ kind: 'at-risk', subject: 'tenants', message, remedy });
  };
  mirror.changes.add(check);
  node.rpc.listen(({ instance }) => (instance.service.name === resourceService.name ? check() : undefined));
}
