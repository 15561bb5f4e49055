import { findTenant } from '../../base/tenant-names.ts';
import type { FeatureHost } from '../../host/feature.ts';
import type { TenantPart } from '../../host/tenant-part.ts';
import { nodeSinksOf } from './api/node-sinks-of.ts';

/**
 * For `scalebus tenant info` and `tenant remove`: finds the entries of a tenant's streams and rules in the registry's
 * list of *sinks*, the receivers that must have a device report before it is acknowledged. Each entry is added to the
 * search together with the function that removes it.
 */
export function createExtension(host: FeatureHost): TenantPart {
  return async (search) => {
    const sinks = nodeSinksOf(host);
    for (const { kind, name } of sinks.listed.values()) {
      // Tenants cannot have bridges, so every bridge is the operator's, even if its name has a tenant's prefix. For
      // example, a history named `tenant--x` has the bridge `tenant--x.history`.
      if (kind !== 'bridge') {
        // `reportShared` reports an item that all nodes count, so that their counts are not summed.
        search.reportShared('entries for acknowledgements', findTenant(name), () => sinks.removeListed(kind, name));
      }
    }
  };
}
