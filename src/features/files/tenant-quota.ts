import { type Tenant, defaultFileBytes } from '../../cluster/access/tenant.js';
import { findTenant } from '../../base/tenant-names.js';
import type { FeatureHost } from '../../host/feature.js';
import type { QuotaUse } from '../../host/tenant-part.js';
import { registry } from '../../state/registry/feature.js';
import { catalogRoot } from './catalog.js';
import { filesRef } from './files-ref.js';

/** Reports how much of its `fileMax` quota a tenant's files and uploads use. */
export function createExtension(host: FeatureHost): (tenant: Tenant) => Promise<QuotaUse> {
  return async ({ name, fileBytesMax: limit = defaultFileBytes }) => {
    const quota = { quota: 'fileMax', unit: 'bytes', limit, used: 0 } as const;
    if ((await host.api(registry).children(catalogRoot)).length === 0) return quota;
    const { files, pending } = await (await host.use(filesRef)).catalog.list();
    const tenantEntries = [...files, ...pending].filter((entry) => findTenant(entry.name) === name);
    return { ...quota, used: tenantEntries.reduce((sum, { size }) => sum + size, 0) };
  };
}
