import { findTenant } from '../../base/tenant-names.ts';
import type { FeatureHost } from '../../host/feature.ts';
import type { TenantPart } from '../../host/tenant-part.ts';
import { searchStreams } from './api/search-streams.ts';

/**
 * Extends the tenants feature, which loads this module on demand. When a node searches
 * for the data that tenants have stored, the returned function adds their streams. That includes streams that have
 * outlived the resource document which declared them.
 */
export function createExtension(host: FeatureHost): TenantPart {
  return (search) => searchStreams(host, search, 'streams', findTenant);
}
