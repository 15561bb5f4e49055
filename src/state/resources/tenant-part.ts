import { readField } from '../../base/errors.js';
import { readLoginName } from '../../base/tenant-names.js';
import { visitInTurns } from '../../base/time/turns.js';
import type { FeatureHost } from '../../host/feature.js';
import { auditOf } from '../../host/node-audit.js';
import type { TenantPart } from '../../host/tenant-part.js';
import { registry } from '../registry/feature.js';
import { tokensPath } from './api/tokens-path.js';
import { ledgerOf } from './tenants/usage-ledger.js';

/**
 * Finds the tenant data that the feature `resources` owns, for `scalebus tenant info` and `tenant remove`: usage
 * records, audit log entries that the tenant can view, and API tokens. Each call of `search.shared` reports one item
 * that other nodes may report too, with the function that removes it.
 */
export function extend(host: FeatureHost): TenantPart {
  return async (search) => {
    const [ledger, audit] = [ledgerOf(host), auditOf(host)];
    for (const tenant of audit.listTenants()) {
      // `detachTenant` retains the entries, but only the operator can read them afterwards.
      search.shared('views of the audit log', tenant, () => audit.detachTenant(tenant));
    }
    await visitInTurns(host.parts.clock, search.tenants, (tenant) => {
      for (const row of ledger.read(tenant)) search.shared('days of usage', tenant, () => ledger.remove(row));
    });
    // Leftover tokens would become valid again for a later account with the same name and key.
    const registryApi = host.api(registry);
    await visitInTurns(host.parts.clock, (await registryApi.list(tokensPath)).entries, ({ path, value }) =>
      search.shared('API tokens', findOwner(value), () => registryApi.delete(path)),
    );
  };
}

/**
 * Returns the tenant that owns a stored API token. A tenant's login name contains `@` and the tenant, but a user that
 * is configured in a console's options can have `@` in its name too. Only the tokens of `account` resources have the
 * field `mark`, so it tells the two apart.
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
