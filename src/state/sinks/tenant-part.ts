import { findTenant } from '../../base/tenant-names.js';
import type { FeatureHost } from '../../host/feature.js';
import type { TenantPart } from '../../host/tenant-part.js';
import { nodeSinksOf } from './api/durable-publisher-of.js';

/**
 * For `scalebus tenant info` and `tenant remove`: finds the entries of a tenant's streams and rules in the list of
 * sinks, which says what must have a report before it is acknowledged. Each is reported with the function that removes
 * it.
 */
export function extend(host: FeatureHost): TenantPart {
  return async (search) => {
    const sinks = nodeSinksOf(host);
    for (const { kind, name } of sinks.listed.values()) {
      // Tenants have no bridges. A bridge that looks like a tenant's belongs to the operator: that of the history
      // `tenant--x` is named `tenant--x.history`.
      if (kind !== 'bridge') {
        search.shared('entries for acknowledgements', findTenant(name), () => sinks.removeListed(kind, name));
      }
    }
  };
}
