/** For nodes up to release 23bcc59, which know no tenants. */
import type { RpcApi } from '../../cluster/rpc/api.js';
import { byTag, findLacking } from '../../host/capabilities.js';
import { concernsOf } from '../../host/concerns.js';
import type { HostNode } from '../../host/host-node.js';
import { resourceService } from './api/resource-changes.js';
import type { ResourceMirror } from './resource-mirror.js';
import { kindOf } from './stored-resource.js';

/** The tag of a resource service whose node keeps tenants apart. */
export const tenantsTag = 'knows-tenants';

/** The nodes that take the names and topics of tenants for ordinary ones. */
export function findNodesWithoutTenants(rpc: Pick<RpcApi, 'instances'>): readonly string[] {
  return findLacking(rpc.instances(resourceService.name), byTag(tenantsTag));
}

/** No tenant is applied beside such a node, but one can join later. */
export function reportNodesWithoutTenants(node: HostNode, mirror: ResourceMirror): void {
  let reported = '';
  let clear: (() => void) | undefined;
  const look = (): void => {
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
    clear = concernsOf(node).raise({ kind: 'at-risk', subject: 'tenants', message, remedy });
  };
  mirror.changes.add(look);
  node.rpc.listen(({ instance }) => (instance.service.name === resourceService.name ? look() : undefined));
}
