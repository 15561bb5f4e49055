import { type Tenant, defaultFileBytes } from '../../cluster/access/tenant.ts';
import { findTenant } from '../../base/tenant-names.ts';
import type { FeatureHost } from '../../host/feature.ts';
import type { QuotaUse } from '../../host/tenant-part.ts';
import { registry } from '../../state/registry/feature.ts';
import { catalogRoot } from './catalog.ts';
import { filesRef } from './files-ref.ts';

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
