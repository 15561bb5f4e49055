import { findTenant } from '../../base/tenant-names.js';
import type { FeatureHost } from '../../host/feature.js';
import type { TenantPart } from '../../host/tenant-part.js';
import { searchStreams } from '../../state/streams/api/search-streams.js';
import { readStreamName } from './embedded/partitions.js';

/**
 * Reports the history streams of tenants. No database has their readings: a tenant cannot configure one, and no history
 * of the operator records their products.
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
