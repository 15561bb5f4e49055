import { findTenant } from '../../base/tenant-names.ts';
import { bytesToText } from '../../base/text.ts';
import { within } from '../../base/time/waiting.ts';
import type { FeatureHost } from '../../host/feature.ts';
import type { TenantPart, TenantSearch } from '../../host/tenant-part.ts';
import { searchRoles } from '../../state/placement/api/role-remains.ts';
import { hasSharedData } from '../shared/api/has-shared-data.ts';
import { shared } from '../shared/feature.ts';
import type { MuteRecord } from './mutes/mute-table.ts';
import { mutesContract } from './mutes/mutes-contract.ts';
import { mutesTable } from './mutes/shared-mutes.ts';
import { rolePrefixes } from './state/role-names.ts';
import { repeatLimitMap } from './steps/repeat-limit.ts';

/** Timeout for reading the shared map. If no node can serve it, the search for other data must still finish. */
const sharedTimeoutMs = 2000;

/**
 * Creates the search for the data that rules store for tenants, which is used to clean up when a tenant is removed. It
 * finds the state of rules with their alarms, the queues of unsent messages, mutes (periods in which alarms run no
 * actions), and the times of the last notifications.
 *
 * The search deletes nothing itself. It reports each item with `search.shared(description, tenant, deleteItem)`, the
 * method for items that several nodes may report.
 */
export function createExtension(host: FeatureHost): TenantPart {
  return async (search) => {
    // Rule state and queues are in placement, the cluster's replicated store. It groups its keys into *roles*, here
    // named `PREFIX/RULE`, such as `rule/tenant--acme.hot`. The tenant is read from the name of the rule.
    for (const [description, prefixes] of Object.entries<readonly string[]>(rolePrefixes)) {
      await searchRoles(host, search, description, (role) => {
        const prefix = prefixes.find((candidate) => role.startsWith(`${candidate}/`));
        return prefix === undefined ? undefined : findTenant(role.slice(prefix.length + 1));
      });
    }
    await searchMutes(host, search);
    // The times of the last notifications are in a shared map. Skip it on a node without shared data, because reading
    // it would start that feature.
    if (!hasSharedData(host)) return;
    const notificationTimes = host.api(shared).map(repeatLimitMap);
    for (const key of (
      await within(host.parts.clock, sharedTimeoutMs, notificationTimes.entries(), 'shared data does not answer')
    ).keys()) {
      search.reportShared('times of notices', findTenant(key), () => notificationTimes.delete(key));
    }
  };
}

/**
 * Finds the mutes of tenants. A node loads its mutes, and offers them as a service, when it starts its first stateful
 * rule. If it has done so, they are deleted through that service. Otherwise they are deleted directly from the data
 * directory.
 */
async function searchMutes({ rpc, name, storage }: FeatureHost, search: TenantSearch): Promise<void> {
  if (rpc.instances(mutesContract).some(({ node }) => node === name)) {
    const client = rpc.client(mutesContract);
    for (const { id, tenant } of await client.list(undefined, { node: name })) {
      search.reportShared('mutes', tenant, () => client.unmute({ id, tenant }, { node: name }));
    }
    return;
  }
  const table = storage?.state.table(mutesTable);
  for (const [id, bytes] of table?.entries() ?? []) {
    const { tenant, isEnded }: MuteRecord = JSON.parse(bytesToText(bytes));
    if (isEnded !== true) search.reportShared('mutes', tenant, () => table?.delete(id));
  }
}
