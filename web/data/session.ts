import type { AdminArea } from '../../src/cluster/access/api.ts';
import type { SessionInfo } from '../../src/console/access/session-handlers.ts';

/** True if the session may view an area, and some node runs its module. */
export function canRead({ view, modules }: SessionInfo, area: AdminArea, module: string = area): boolean {
  return view.includes(area) && modules.includes(module);
}

/** True if the session may read the status of the whole cluster. A tenant gets only the status of its own resources. */
export function canReadStatus(session: SessionInfo): boolean {
  return session.tenant === undefined && canRead(session, 'resources');
}
