import { findTenant } from '../../base/tenant-names.js';
import type { FeatureHost } from '../../host/feature.js';
import type { TenantPart } from '../../host/tenant-part.js';
import { nodeSinksOf } from './api/durable-publisher-of.js';

/** Adds the sink entries of a tenant's streams and rules to the search for its data. */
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
