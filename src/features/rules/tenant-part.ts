import { findTenant } from '../../base/tenant-names.js';
import { bytesToText } from '../../base/text.js';
import { within } from '../../base/time/waiting.js';
import type { FeatureHost } from '../../host/feature.js';
import type { TenantPart, TenantSearch } from '../../host/tenant-part.js';
import { searchRoles } from '../../state/placement/api/role-remains.js';
import { hasSharedData } from '../shared/api/has-shared-data.js';
import { shared } from '../shared/feature.js';
import type { MuteRecord } from './mutes/mute-table.js';
import { mutesContract } from './mutes/mutes-contract.js';
import { mutesTable } from './mutes/shared-mutes.js';
import { rolePrefixes } from './state/role-names.js';
import { repeatLimitMap } from './steps/repeat-limit.js';

/** Timeout for reading the shared map. If no node can serve it, the search for other data must still finish. */
const sharedTimeoutMs = 2000;

/**
 * Finds the data that rules store for tenants, so that it can be cleaned up. The returned function reports each item to
 * `search`: rule state with its alarms, message queues, mutes (periods in which alarms run no actions), and the times
 * of the last notifications. `search.shared` takes a description, the tenant and a function that deletes the item.
 */
export function extend(host: FeatureHost): TenantPart {
  return async (search) => {
    // State and queues are in placement, the cluster's replicated store, under a *role* named `prefix/rule`. The name
    // of a tenant's rule contains the tenant.
    for (const [description, prefixes] of Object.entries<readonly string[]>(rolePrefixes)) {
      await searchRoles(host, search, description, (role) => {
        const prefix = prefixes.find((candidate) => role.startsWith(`${candidate}/`));
        return prefix === undefined ? undefined : findTenant(role.slice(prefix.length + 1));
      });
    }
    await searchMutes(host, search);
    if (!hasSharedData(host)) return;
    const notificationTimes = host.api(shared).map(repeatLimitMap);
    for (const key of (
      await within(host.parts.clock, sharedTimeoutMs, notificationTimes.entries(), 'shared data does not answer')
    ).keys()) {
      search.shared('times of notices', findTenant(key), () => notificationTimes.delete(key));
    }
  };
}

/**
 * Finds the mutes of tenants. A node loads its mutes when it starts its first stateful rule. Until then, they are only
 * in its data directory.
 */
async function searchMutes({ rpc, name, storage }: FeatureHost, search: TenantSearch): Promise<void> {
  if (rpc.instances(mutesContract).some(({ node }) => node === name)) {
    const client = rpc.client(mutesContract);
    for (const { id, tenant } of await client.list(undefined, { node: name })) {
      search.shared('mutes', tenant, () => client.unmute({ id, tenant }, { node: name }));
    }
    return;
  }
  const table = storage?.state.table(mutesTable);
  for (const [id, bytes] of table?.entries() ?? []) {
    const { tenant, isEnded }: MuteRecord = JSON.parse(bytesToText(bytes));
    if (isEnded !== true) search.shared('mutes', tenant, () => table?.delete(id));
  }
}
