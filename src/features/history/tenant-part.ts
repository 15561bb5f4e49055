import { findTenant } from '../../base/tenant-names.ts';
import type { FeatureHost } from '../../host/feature.ts';
import type { TenantPart } from '../../host/tenant-part.ts';
import { searchStreams } from '../../state/streams/api/search-streams.ts';
import { readStreamName } from './embedded/partitions.ts';

/**
 * The history's implementation of the extension point `tenantParts`.
 * Through that point, each feature reports the data that it stores for tenants.
 *
 * The returned function lists the streams in which the histories of tenants are stored. A tenant's readings can be
 * nowhere else: a tenant cannot configure an external database, and the histories of the cluster's operator do not
 * record a tenant's products.
 */
export function createExtension(host: FeatureHost): TenantPart {
  return (search) => searchStreams(host, search, 'streams of histories', tenantOf);
}

/**
 * Returns the tenant that owns a history's stream, if any. The tenant is parsed from the name of the history, and not
 * from that of the stream, which adds a suffix such as `.inbox`. A tenant's names have the form `tenant--x.name`, so
 * with the suffix, the operator's own history `tenant--x` would seem to belong to the tenant `x`.
 */
function tenantOf(stream: string): string | undefined {
  return findTenant(readStreamName(stream)?.history ?? '');
}
