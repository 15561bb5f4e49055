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
 * records, views of the audit log, and API tokens. Each call of `search.shared` reports one item, with the function
 * that removes it. Leftover tokens would become valid again for a later account with the same name and key.
 */
export function extend(host: FeatureHost): TenantPart {
  return async (search) => {
    const [ledger, audit] = [ledgerOf(host), auditOf(host)];
    for (const tenant of audit.listTenants()) {
      search.shared('views of the audit log', tenant, () => audit.disown(tenant));
    }
    await visitInTurns(host.parts.clock, search.tenants, (tenant) => {
      for (const row of ledger.read(tenant)) search.shared('days of usage', tenant, () => ledger.remove(row));
    });
    const keys = host.api(registry);
    await visitInTurns(host.parts.clock, (await keys.list(tokensPath)).entries, ({ path, value }) =>
      search.shared('API tokens', findOwner(value), () => keys.delete(path)),
    );
  };
}

/**
 * Returns the tenant that owns an API token. A user from a console's options can also have `@` in its name, so this
 * requires `mark`, which only the tokens of account resources have.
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
