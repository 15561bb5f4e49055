import { findTenant } from '../../base/tenant-names.js';
import type { FeatureHost } from '../../host/feature.js';
import type { TenantPart } from '../../host/tenant-part.js';
import { searchStreams } from '../../state/streams/api/search-streams.js';
import { readStreamName } from './embedded/partitions.js';

/**
 * Lets the tenants feature search a node for the history streams of tenants. Streams are the only place with a tenant's
 * readings: a tenant cannot configure a database, and no history of the operator records a tenant's products.
 */
export function extend(host: FeatureHost): TenantPart {
  return (search) => searchStreams(host, search, 'streams of histories', tenantOf);
}

/**
 * Returns the tenant of a history's stream. The stream's suffix is removed first, or the operator's history `tenant--x`
 * would seem to belong to the tenant `x`.
 */
function tenantOf(stream: string): string | undefined {
  return findTenant(readStreamName(stream)?.history ?? '');
}
