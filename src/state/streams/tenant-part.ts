import { findTenant } from '../../base/tenant-names.js';
import type { FeatureHost } from '../../host/feature.js';
import type { TenantPart } from '../../host/tenant-part.js';
import { searchStreams } from './api/search-streams.js';

/** Adds the streams of tenants to the search for their data, including streams whose documents were deleted. */
export function extend(host: FeatureHost): TenantPart {
  return (search) => searchStreams(host, search, 'streams', findTenant);
}
