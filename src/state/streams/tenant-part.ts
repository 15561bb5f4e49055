import { findTenant } from '../../base/tenant-names.js';
import type { FeatureHost } from '../../host/feature.js';
import type { TenantPart } from '../../host/tenant-part.js';
import { searchStreams } from './api/search-streams.js';

/** The streams of tenants, also those whose documents were deleted. */
export function extend(host: FeatureHost): TenantPart {
  return (search) => searchStreams(host, search, 'streams', findTenant);
}
