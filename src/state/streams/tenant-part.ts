import { findTenant } from '../../base/tenant-names.js';
import type { FeatureHost } from '../../host/feature.js';
import type { TenantPart } from '../../host/tenant-part.js';
import { searchStreams } from './api/search-streams.js';

/**
 * Extends the tenants feature, which loads this module on demand. When a node searches
 * for the data that tenants have stored, the returned function adds their streams. That includes streams that have
 * outlived the resource document which declared them.
 */
export function createExtension(host: FeatureHost): TenantPart {
  return (search) => searchStreams(host, search, 'streams', findTenant);
}
