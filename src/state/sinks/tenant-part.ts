import { findTenant } from '../../base/tenant-names.js';
import type { FeatureHost } from '../../host/feature.js';
import type { TenantPart } from '../../host/tenant-part.js';
import { nodeSinksOf } from './api/durable-publisher-of.js';

/** The entries by which reports wait for the streams and rules of tenants. */
export function extend(host: FeatureHost): TenantPart {
  return async (search) => {
    const sinks = nodeSinksOf(host);
    for (const { kind, name } of sinks.listed.values()) {
      // A tenant has no bridge, but that of the operator's history `tenant--x` is named `tenant--x.history`.
      if (kind !== 'bridge') {
        search.shared('entries for acknowledgements', findTenant(name), () => sinks.removeListed(kind, name));
      }
    }
  };
}
