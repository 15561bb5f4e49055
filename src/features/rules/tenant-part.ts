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

/** Shared data without an owner must not hold up the search of the other parts. */
const sharedMs = 2000;

/** The state of the rules of tenants, with their alarms, their mutes, their queues of messages and the times of their last notices. */
export function extend(host: FeatureHost): TenantPart {
  return async (search) => {
    for (const [what, prefixes] of Object.entries<readonly string[]>(rolePrefixes)) {
      await searchRoles(host, search, what, (role) => {
        const prefix = prefixes.find((one) => role.startsWith(`${one}/`));
        return prefix === undefined ? undefined : findTenant(role.slice(prefix.length + 1));
      });
    }
    await searchMutes(host, search);
    if (!hasSharedData(host)) return;
    const notices = host.api(shared).map(repeatLimitMap);
    for (const key of (
      await within(host.parts.clock, sharedMs, notices.entries(), 'shared data does not answer')
    ).keys()) {
      search.shared('times of notices', findTenant(key), () => notices.delete(key));
    }
  };
}

/** A node has its mutes in memory from its first rule with state on. Before that, they are only in its data folder. */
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
