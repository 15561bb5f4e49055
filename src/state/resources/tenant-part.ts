import { readField } from '../../base/errors.ts';
import { readLoginName } from '../../base/tenant-names.ts';
import { visitInTurns } from '../../base/time/turns.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { auditOf } from '../../host/node-audit.ts';
import type { TenantPart } from '../../host/tenant-part.ts';
import { registry } from '../registry/feature.ts';
import { tokensPath } from './api/tokens-path.ts';
import { ledgerOf } from './tenants/usage-ledger.ts';

/**
 * Returns the function that finds the tenant data of the feature `resources`, for `scalebus tenant info` and `tenant
 * remove`: usage records, audit log entries that the tenant can view, and API tokens.
 *
 * It calls `search.shared(itemType, tenant, remove)` for each item. Only `tenant remove` calls `remove`. *Shared* means
 * that other nodes may report the same item, so the counts of the nodes are not summed.
 */
export function createExtension(host: FeatureHost): TenantPart {
  return async (search) => {
    const [ledger, audit] = [ledgerOf(host), auditOf(host)];
    for (const tenant of audit.listTenants()) {
      // `detachTenant` retains the entries, but only the operator can read them afterwards.
      search.reportShared('views of the audit log', tenant, () => audit.detachTenant(tenant));
    }
    await visitInTurns(host.parts.clock, search.tenants, (tenant) => {
      for (const row of ledger.read(tenant)) search.reportShared('days of usage', tenant, () => ledger.remove(row));
    });
    // Leftover tokens would become valid again for a later account with the same name and key.
    const registryApi = host.api(registry);
    await visitInTurns(host.parts.clock, (await registryApi.list(tokensPath)).entries, ({ path, value }) =>
      search.reportShared('API tokens', findOwner(value), () => registryApi.delete(path)),
    );
  };
}

/**
 * Returns the tenant that owns a stored API token, given as JSON. A tenant's login name contains `@` and the tenant,
 * but a user that is configured in a console's options can have `@` in its name too. Tenants log in only with `account`
 * resources, and only the tokens of those have the field `mark`, a fingerprint of the password. So that field tells the
 * two apart.
 */
function findOwner(text: string): string | undefined {
  try {
    const token: unknown = JSON.parse(text);
    const user = readField(token, 'user');
    return typeof user === 'string' && readField(token, 'mark') !== undefined ? readLoginName(user).tenant : undefined;
  } catch {
    // A malformed token admits nobody, and belongs to no tenant.
    return undefined;
  }
}
