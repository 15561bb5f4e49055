import { findTenant } from '../../base/tenant-names.js';
import type { FeatureHost } from '../../host/feature.js';
import type { TenantPart } from '../../host/tenant-part.js';
import { searchStreams } from './api/search-streams.js';

/**
 * The contribution of streams to the tenants feature. When a node searches for the data that tenants have stored, this
 * adds their streams, including those whose resource documents were deleted.
 */
export function extend(host: FeatureHost): TenantPart {
  return (search) => searchStreams(host, search, 'streams', findTenant);
}
